//! Stacks of any size on local volumes, where a plan has to find a machine for each member.

use super::stacks;

/// Machines of a cluster: one for each of its six members, and one to spare.
const MACHINES: usize = 7;

/// Clusters of six members on one tier, with a directory on each machine.
pub(crate) fn shared_tier(count: usize) -> String {
    clusters(count) + &tier("disk", 0..count * MACHINES)
}

/// The same with a tier for each cluster, as modules make them.
pub(crate) fn own_tiers(count: usize) -> String {
    let mut text = String::new();
    for (pool, part) in clusters(count).split_inclusive("tier = \"disk").enumerate() {
        text += part;
        if pool < 2 * count {
            text += &(pool / 2).to_string();
        }
    }
    let tier = |it: usize| tier(&format!("disk{it}"), it * MACHINES..(it + 1) * MACHINES);
    text + &(0..count).map(tier).collect::<String>()
}

fn clusters(count: usize) -> String {
    let text = stacks::clusters(count, &[5], 0);
    let clusters = &text[text.find("[cluster.").expect("a cluster")..];
    format!("[stack]\nname = \"large\"\npaths = [\"/data\"]\n{clusters}")
}

fn tier(name: &str, machines: std::ops::Range<usize>) -> String {
    let volume =
        |it| format!("{{ node = \"worker-{it}\", path = \"/data/0\", capacity = \"20Gi\" }},\n");
    format!(
        "[storage.{name}]\nkind = \"local\"\nprepare = \"create\"\nreclaim = \"retain\"\nvolumes = [\n{}]\n",
        machines.map(volume).collect::<String>()
    )
}
