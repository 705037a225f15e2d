//! Timelines of vgroup changes on a real server, in milliseconds after the statement. Most cite a
//! recording and a time in it.
//!
//! The server was an unoptimized build with almost no data, so the order of states is real but the
//! times are lower bounds.

use super::vgroups::VgroupEvent;

/// The timeline of one vgroup's changes, and the end time of their transaction.
#[derive(Clone, Copy)]
pub(super) struct VgroupTimeline {
    pub(super) events: &'static [(u64, VgroupEvent)],
    pub(super) ends_ms: u64,
}

/// `REDISTRIBUTE VGROUP` with a single replica. The vgroup has no leader for 10 s (03-scale-out,
/// 46.83 s).
pub(super) const MOVE_SINGLE: VgroupTimeline = VgroupTimeline {
    events: &[
        (0, VgroupEvent::Add),
        (800, VgroupEvent::Learn),
        (6_400, VgroupEvent::LoseLeader),
        (6_800, VgroupEvent::Vote),
        (10_800, VgroupEvent::Campaign),
        (16_400, VgroupEvent::LeadFrom),
        (16_800, VgroupEvent::Vote),
        (21_200, VgroupEvent::Remove),
        (21_200, VgroupEvent::LeadTo),
        (21_700, VgroupEvent::Restore),
    ],
    ends_ms: 21_300,
};

/// `REDISTRIBUTE VGROUP` that moves one of three replicas (03-scale-out, 68.85 s).
pub(super) const MOVE_ONE_OF_THREE: VgroupTimeline = VgroupTimeline {
    events: &[
        (0, VgroupEvent::Add),
        (800, VgroupEvent::Learn),
        (800, VgroupEvent::LoseLeader),
        (5_200, VgroupEvent::Restore),
        (6_400, VgroupEvent::LoseLeader),
        (6_800, VgroupEvent::Vote),
        (11_600, VgroupEvent::Remove),
        (11_600, VgroupEvent::Reopen),
        (12_800, VgroupEvent::Vote),
        (17_000, VgroupEvent::LeadAny),
        (17_900, VgroupEvent::Restore),
    ],
    ends_ms: 17_100,
};

/// `DROP DNODE` of a dnode with a vgroup's only replica (04-scale-in, 87.04 s).
pub(super) const DROP_SINGLE: VgroupTimeline = VgroupTimeline {
    events: &[
        (400, VgroupEvent::Add),
        (3_200, VgroupEvent::Vote),
        (10_800, VgroupEvent::Remove),
        (10_800, VgroupEvent::LeadTo),
        (11_200, VgroupEvent::LoseLeader),
        (15_200, VgroupEvent::Restore),
    ],
    ends_ms: 20_500,
};

/// `DROP DNODE` of a dnode with one of three replicas (04-scale-in, 87.04 s).
pub(super) const DROP_ONE_OF_THREE: VgroupTimeline = VgroupTimeline {
    events: &[
        (400, VgroupEvent::Add),
        (800, VgroupEvent::LoseLeader),
        (7_200, VgroupEvent::Vote),
        (8_000, VgroupEvent::Restore),
        (8_800, VgroupEvent::Remove),
        (8_800, VgroupEvent::Reopen),
        (9_200, VgroupEvent::Vote),
        (12_800, VgroupEvent::LoseLeader),
        (18_800, VgroupEvent::Restore),
    ],
    ends_ms: 20_500,
};

/// `DROP DNODE n UNSAFE` of a dnode with the only replica, which is re-created empty
/// (16-balance-unsafe, 81.62 s).
pub(super) const FORCE_DROP_SINGLE: VgroupTimeline = VgroupTimeline {
    events: &[
        (400, VgroupEvent::Add),
        (800, VgroupEvent::Remove),
        (800, VgroupEvent::Wipe),
        (800, VgroupEvent::LeadTo),
        (1_200, VgroupEvent::LoseLeader),
        (2_000, VgroupEvent::Restore),
    ],
    ends_ms: 10_600,
};

/// `DROP DNODE n FORCE` or `UNSAFE` of a dnode with one of three replicas (16-balance-unsafe, 81.62
/// s).
pub(super) const FORCE_DROP_ONE_OF_THREE: VgroupTimeline = VgroupTimeline {
    events: &[
        (400, VgroupEvent::Add),
        (800, VgroupEvent::Remove),
        (3_600, VgroupEvent::LoseLeader),
        (5_600, VgroupEvent::Vote),
        (8_000, VgroupEvent::Restore),
    ],
    ends_ms: 10_600,
};

/// `ALTER DATABASE .. REPLICA 3`: adding the second replica (11-alter-replica, 85.82 s).
pub(super) const GROW_TO_TWO: VgroupTimeline = VgroupTimeline {
    events: &[
        (400, VgroupEvent::Add),
        (2_000, VgroupEvent::Learn),
        (8_000, VgroupEvent::Vote),
        (9_200, VgroupEvent::LoseLeader),
        (14_800, VgroupEvent::Campaign),
        (31_200, VgroupEvent::LeadAny),
        (31_200, VgroupEvent::Vote),
        (34_400, VgroupEvent::Restore),
    ],
    ends_ms: 34_400,
};

/// `ALTER DATABASE .. REPLICA 3`: adding the third replica (11-alter-replica, 85.82 s).
pub(super) const GROW_TO_THREE: VgroupTimeline = VgroupTimeline {
    events: &[
        (34_400, VgroupEvent::Add),
        (35_200, VgroupEvent::LoseLeader),
        (40_000, VgroupEvent::Vote),
        (43_200, VgroupEvent::Restore),
        (44_800, VgroupEvent::Sort),
    ],
    ends_ms: 44_800,
};

/// `ALTER DATABASE .. REPLICA 1`: removing the first replica (11-alter-replica, 131.11 s).
pub(super) const SHRINK_TO_TWO: VgroupTimeline = VgroupTimeline {
    events: &[(400, VgroupEvent::Remove), (4_000, VgroupEvent::LoseLeader)],
    ends_ms: 4_000,
};

/// `ALTER DATABASE .. REPLICA 1`: removing the second replica (11-alter-replica, 131.11 s).
pub(super) const SHRINK_TO_ONE: VgroupTimeline = VgroupTimeline {
    events: &[(8_000, VgroupEvent::Remove), (12_000, VgroupEvent::Restore)],
    ends_ms: 17_600,
};

/// `SPLIT VGROUP` with a single replica: adding a copy for the second half. The order follows
/// `mndSplitVgroup` (taosdata/TDengine at 006953fe), and the times were measured on that function.
pub(super) const COPY_SINGLE: VgroupTimeline = VgroupTimeline {
    events: &[(0, VgroupEvent::Add), (800, VgroupEvent::Learn), (6_400, VgroupEvent::Vote)],
    ends_ms: 6_400,
};

/// The milliseconds until `SPLIT VGROUP` replaces a vgroup with its halves, and until it ends.
/// Measured on `mndSplitVgroup`.
pub(super) const SPLIT_MS: u64 = 12_000;
pub(super) const SPLIT_ENDS_MS: u64 = 15_800;

/// `CREATE DATABASE` with one replica (01-bootstrap, 38.75 s).
pub(super) const CREATE_SINGLE: VgroupTimeline = VgroupTimeline {
    events: &[(0, VgroupEvent::VoteAll), (0, VgroupEvent::LeadAny), (700, VgroupEvent::Restore)],
    ends_ms: 300,
};

/// `CREATE DATABASE` with three replicas (01-bootstrap, 31.15 s).
pub(super) const CREATE_THREE: VgroupTimeline = VgroupTimeline {
    events: &[(1_200, VgroupEvent::VoteAll), (6_400, VgroupEvent::Restore)],
    ends_ms: 400,
};
