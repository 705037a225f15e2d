//! How evenly members lead what is stored, in one line.

use crate::plan::leaders::LeaderCounts;

/// Members whose numbers are listed one by one; of more the least and the most are told.
const LISTED_MAX: usize = 12;

/// How many of these groups each member leads, and how many it could.
pub(super) fn line(LeaderCounts { now, best }: &LeaderCounts, groups: &str) -> String {
    let how = match now == best {
        true => "as even as can be".to_owned(),
        false => format!("{} would be possible", told(best)),
    };
    format!("Leaders of {groups}: {} ({how})", told(now))
}

fn told(leads: &[u32]) -> String {
    match leads {
        [most, .., least] if leads.len() > LISTED_MAX => format!("{least} to {most} each"),
        _ => leads.iter().map(u32::to_string).collect::<Vec<String>>().join(", "),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use db_engine::engine::Topology;
    use db_engine::placement::layout::{Group, Kind, Layout, Member, Replica};

    use super::*;

    fn line(topology: &Topology, groups: &str) -> Option<String> {
        Some(super::line(&LeaderCounts::of(topology)?, groups))
    }

    /// Groups on the first three of some members, each led by that one.
    fn led_by(leaders: &[Option<u32>], members: u32) -> Topology {
        let mut layout = Layout::of((0..members).map(Member::plain).collect());
        for leader in leaders.iter().copied() {
            let holders = leader.filter(|it| *it > 2).map_or(0..3, |it| it..it + 1);
            let replicas: Vec<Replica> =
                holders.map(|member| Replica { member, bytes: 1 }).collect();
            let group = Group { kind: Kind::Data, database: 0, load: 1, leader };
            layout.push(group, &replicas).expect("a group");
        }
        Topology { layout: Some(Arc::new(layout)), ..Topology::default() }
    }

    #[test]
    fn leaders_are_told_beside_the_best_there_can_be() {
        let told = |leaders: &[u32], members| {
            let leaders: Vec<Option<u32>> = leaders.iter().copied().map(Some).collect();
            line(&led_by(&leaders, members), "regions")
        };
        let says = |what: &str| Some(format!("Leaders of regions: {what}"));
        assert_eq!(told(&[2, 0, 1, 0], 4), says("2, 1, 1 (as even as can be)"));
        assert_eq!(told(&[0, 0, 1, 0], 4), says("3, 1, 0 (2, 1, 1 would be possible)"));
        let many: Vec<u32> = (0..20).chain([0, 0]).collect();
        assert_eq!(told(&many, 20), says("1 to 3 each (1 to 2 each would be possible)"));
    }

    #[test]
    fn nothing_is_told_of_leaders_while_they_change() {
        let at_rest = led_by(&[Some(0), Some(1)], 3);
        assert!(line(&at_rest, "regions").is_some());
        let busy = Topology { busy: vec!["a change".to_owned()], ..at_rest };
        assert_eq!(line(&busy, "regions"), None);
        assert_eq!(line(&led_by(&[Some(0), None], 3), "regions"), None);
        assert_eq!(line(&Topology::default(), "regions"), None);
    }
}
