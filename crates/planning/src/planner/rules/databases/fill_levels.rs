//! Warns about moves that fill a volume so far that it will need attention.

use tsinfra_model::wording::count;

use crate::planner::facts::databases::regions::RegionContext;
use crate::planner::facts::databases::regions::shares::PlannedMoves;
use crate::planner::findings::Findings;

/// Placement accepts such a move only if it relieves a departing or a fuller member.
pub fn warn(regions: &RegionContext<'_>, planned: &PlannedMoves) -> Findings {
    let mut found = Findings::default();
    let overfilled = regions.overfilled_members(&planned.layout, &planned.outcome.moves);
    let Some((member, percent)) = overfilled.iter().max_by_key(|(_, percent)| *percent) else {
        return found;
    };

    let others = match overfilled.len() - 1 {
        0 => String::new(),
        others => format!(" The moves leave {} short of space too.", count(others, "other member")),
    };
    let named = RegionContext { chooses_targets: true, ..*regions };
    let text = format!(
        "the replicas will fill {percent}% of the volume of {}, because they relieve a departing or \
         fuller member.{others} Increase `size` or `nodes`, or writes can fail as the data grows.",
        named.name(*member)
    );
    found.warn_for(regions.cluster.sets(), text);
    found
}
