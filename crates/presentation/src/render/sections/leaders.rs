//! Formats one line that shows how many replica groups each database node leads.

use tsinfra_model::plan::region_impact::leaders::LeaderCounts;

/// The most database nodes whose leader counts are listed one by one. With more, only the lowest
/// and highest are shown.
const LISTED_MAX: usize = 12;

/// Formats how many replica groups each database node leads, and how many it would lead if
/// balanced. `group` is the first word of the line, such as `Region`.
pub fn line(LeaderCounts { now, best }: &LeaderCounts, group: &str) -> String {
    let how = if now == best {
        "balanced".to_owned()
    } else {
        format!("if balanced: {}", format_counts(best))
    };
    format!("{group} leaders per member, highest first: {} ({how})", format_counts(now))
}

fn format_counts(leads: &[u32]) -> String {
    match leads {
        [most, .., least] if leads.len() > LISTED_MAX => format!("{least} to {most}"),
        _ => leads.iter().map(u32::to_string).collect::<Vec<String>>().join(", "),
    }
}
