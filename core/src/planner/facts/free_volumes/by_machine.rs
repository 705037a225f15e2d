//! Which machines can take the members of a pool that are to come: where all their local volumes are free, and their
//! pods may go. The scheduler finds one, or none for ever.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::desired::{DesiredPool, preparation};
use crate::object::{ObjectKey, at};
use crate::plan::growth::bytes;
use crate::planner::facts::free_volumes::spread::Spread;
use crate::planner::facts::{directories, free_volumes, machines};
use crate::planner::input::PlanInput;
use crate::planner::refusal::{Refusal, flags};
use crate::stack::{Pool, Storage, Tier};
use crate::wording::count;

/// Machines a message names.
const NAMED_MAX: usize = 3;

/// The local volumes each member of a pool has.
pub fn local_volumes<'a>(input: &PlanInput<'a>, pool: &'a Pool) -> Vec<&'a Storage> {
    free_volumes::local_storage(input, pool).map(|(storage, _)| storage).collect()
}

/// Whether members to come find volumes only if some are cleared for them, because those that are free are not on
/// one machine.
pub fn is_short(input: &PlanInput<'_>, declared: &Pool, pool: &DesiredPool) -> bool {
    let local = local_volumes(input, declared);
    if local.len() < 2 {
        return false;
    }
    let search = Search::over(input, (declared, pool), local, free_volumes::unused);
    search.members() > search.room()
}

/// For how many members to come there is room without some volumes.
pub fn room_without<'a>(
    input: &'a PlanInput<'a>,
    pool: &DesiredPool,
    without: &BTreeSet<ObjectKey>,
) -> usize {
    let Some((declared, pool)) = free_volumes::pools(input).find(|(_, it)| it.set == pool.set)
    else {
        return 0;
    };
    let free = |input: &PlanInput<'a>, tier: &Tier| {
        let mut free = free_volumes::free(input, tier);
        free.retain(|volume| !without.contains(*volume));
        free
    };
    Search::over(input, (declared, pool), local_volumes(input, declared), free).room()
}

/// Whether a volume is on a machine where all volumes of a member are free or could be, with consent to all that are
/// consented to.
pub fn could_take(input: &PlanInput<'_>, declared: &Pool, volume: &ObjectKey) -> bool {
    let local = local_volumes(input, declared);
    let made = input.desired.objects.get(volume);
    let node = made.and_then(|made| preparation::directory(&made.manifest)).map(|it| it.node);
    let all = by_machine(input, &local, |input, tier| {
        let mut all = free_volumes::fit_to_clear(input, tier);
        all.retain(|key| input.consents.contains(&key.to_string()));
        all.extend(free_volumes::unused(input, tier));
        all
    });
    let of_node = node.and_then(|node| all.get(&node));
    of_node.is_some_and(|of_node| {
        let mut left = of_node.clone();
        local.iter().all(|storage| take(&mut left, storage).is_some())
    })
}

/// Volumes: by machine and tier, which they are and how large.
type Volumes<'a> = BTreeMap<String, OfMachine<'a>>;

/// Those of one machine, by tier.
type OfMachine<'a> = BTreeMap<String, Vec<(u64, &'a ObjectKey)>>;

fn by_machine<'a>(
    input: &PlanInput<'a>,
    local: &[&Storage],
    of_tier: impl Fn(&PlanInput<'a>, &Tier) -> Vec<&'a ObjectKey>,
) -> Volumes<'a> {
    let names: BTreeSet<&String> = local.iter().map(|storage| &storage.tier).collect();
    let mut found = Volumes::new();
    for tier in names.into_iter().filter_map(|name| input.stack.storage.get(name)) {
        for key in of_tier(input, tier) {
            let Some(volume) = input.desired.objects.get(key) else { continue };
            let Some(directory) = preparation::directory(&volume.manifest) else { continue };
            let size = at(&volume.manifest, "/spec/capacity/storage").and_then(Value::as_str);
            let of_node = found.entry(directory.node).or_default();
            of_node.entry(tier.name.clone()).or_default().push((size.map_or(0, bytes), key));
        }
    }
    found
}

/// Machines with free volumes that the pods of a pool may not go to, and why.
fn closed(input: &PlanInput<'_>, pool: &Pool, free: &Volumes<'_>) -> BTreeMap<String, String> {
    let why = |node: &String| {
        let live = directories::node_of(input.observed, node)?;
        Some((node.clone(), machines::why_closed(live, &pool.pod)?))
    };
    free.keys().filter_map(why).collect()
}

/// What is known while machines are looked for that have all volumes of a pool's new members.
pub struct Search<'a> {
    input: &'a PlanInput<'a>,
    pool: &'a DesiredPool,
    local: Vec<&'a Storage>,
    free: Volumes<'a>,
    closed: BTreeMap<String, String>,
    /// How its members are spread, where that is demanded.
    spread: Option<Spread>,
    /// Claims that need a volume.
    needed: BTreeSet<ObjectKey>,
}

impl<'a> Search<'a> {
    /// Over the volumes of the tiers that are free by this word.
    pub fn over(
        input: &'a PlanInput<'a>,
        (declared, pool): (&Pool, &'a DesiredPool),
        local: Vec<&'a Storage>,
        of_tier: impl Fn(&PlanInput<'a>, &Tier) -> Vec<&'a ObjectKey>,
    ) -> Self {
        let free = by_machine(input, &local, of_tier);
        let closed = closed(input, declared, &free);
        let spread = Spread::of(input, pool, &declared.pod);
        let names: BTreeSet<&String> = local.iter().map(|storage| &storage.tier).collect();
        let tiers = names.into_iter().filter_map(|name| input.stack.storage.get(name));
        let needed = tiers.flat_map(|tier| free_volumes::needed(input, tier)).collect();
        Self { input, pool, local, free, closed, spread, needed }
    }

    /// Why machines take fewer members than are to come, if they do. `addresses`: the tiers of their volumes.
    pub fn lacking_room(&self, addresses: &BTreeSet<String>) -> Option<Refusal> {
        let (members, room) = (self.members(), self.room());
        (members > room).then(|| {
            let reason = self.reason(members, room, addresses);
            let is_crowded = self.places().values().any(Places::are_left);
            let help = match (self.closed.is_empty(), is_crowded) {
                (true, true) => "offer volumes on machines that have no member of the pool",
                (true, false) => {
                    "add the missing volumes to the tiers, on the machines that have the others"
                }
                (false, _) => {
                    "allow its pods there, with `tolerations` or `node_selector` of its `pod`, or offer \
                     volumes where they may run"
                }
            };
            let consents = self.to_clear();
            let help = match consents.as_slice() {
                [] => help.to_owned(),
                consents => format!(
                    "{help}; or, if nobody needs the data on it, clear and reuse the volumes of one machine \
                     with {}",
                    flags(consents)
                ),
            };
            Refusal::new(reason, help).offering(consents)
        })
    }

    fn reason(&self, members: usize, room: usize, addresses: &BTreeSet<String>) -> String {
        let addresses: Vec<&str> = addresses.iter().map(String::as_str).collect();
        let volumes = match self.local.len() {
            1 => format!("a volume of {}", addresses.concat()),
            _ => format!("volumes of {} on one machine", addresses.join(" and ")),
        };
        let need = match members {
            1 => format!("1 new member needs {volumes}"),
            more => format!("{more} new members need {volumes} each"),
        };
        let free = match room {
            0 => "none".to_owned(),
            room => format!("{room} of them"),
        };
        let lacking = match self.lacking() {
            lacking if lacking.is_empty() => String::new(),
            lacking => format!(": {}", lacking.join("; ")),
        };
        format!("{need}, where its pods may run; there is room for {free}{lacking}")
    }

    /// How many members there is room for, where their pods may go.
    fn room(&self) -> usize {
        self.places().values().map(|places| places.taken).sum()
    }

    /// The places for members on the machines where pods may go.
    fn places(&self) -> BTreeMap<&str, Places> {
        let open = self.free.iter().filter(|(node, _)| !self.closed.contains_key(*node));
        let places = open.map(|(node, of_node)| {
            let all = self.members_on(of_node);
            (node.as_str(), Places { all, taken: if self.spread.is_some() { 0 } else { all } })
        });
        let mut places: BTreeMap<&str, Places> = places.collect();
        let Some(mut spread) = self.spread.clone() else { return places };
        // Where the fewest are there is always room for one more.
        while let Some((node, places)) = places
            .iter_mut()
            .filter(|(node, places)| places.are_left() && spread.allows(node))
            .min_by_key(|(node, _)| spread.members_on(node))
        {
            places.taken += 1;
            spread.take(node);
        }
        places
    }

    /// The volumes to clear so that the first machine that could then take a member does, if there is one.
    fn to_clear(&self) -> Vec<String> {
        let released = by_machine(self.input, &self.local, free_volumes::fit_to_clear);
        let open = released.iter().filter(|(node, _)| !self.closed.contains_key(*node));
        let mut cleared = open.filter_map(|(node, released)| self.cleared_for_one(node, released));
        cleared.next().into_iter().flatten().map(ToString::to_string).collect()
    }

    /// Which released volumes of a machine a member would have, beside those that are free there.
    fn cleared_for_one<'v>(
        &self,
        node: &str,
        released: &OfMachine<'v>,
    ) -> Option<Vec<&'v ObjectKey>> {
        let mut free = self.free.get(node).cloned().unwrap_or_default();
        let mut released = released.clone();
        let mut cleared = Vec::new();
        for storage in &self.local {
            if take(&mut free, storage).is_none() {
                cleared.push(take(&mut released, storage)?);
            }
        }
        Some(cleared)
    }

    /// How many members have no volume yet. One that has some of its volumes comes back to their machine.
    fn members(&self) -> usize {
        let is_new =
            |ordinal: &u32| self.pool.claims_of(*ordinal).all(|claim| self.needed.contains(&claim));
        (0..self.pool.replicas()).filter(is_new).count()
    }

    /// How many members the free volumes of a machine are enough for.
    fn members_on(&self, of_node: &OfMachine<'_>) -> usize {
        let mut members = 0;
        let mut left = of_node.clone();
        while self.local.iter().all(|storage| take(&mut left, storage).is_some()) {
            members += 1;
        }
        members
    }

    /// Machines that have free volumes and take none of the members, and why.
    fn lacking(&self) -> Vec<String> {
        let places = self.places();
        let of_node = |(node, free): (&String, &OfMachine<'_>)| {
            if let Some(why) = self.closed.get(node) {
                return Some(format!("{node} {why}"));
            }
            let crowded = places.get(node.as_str()).filter(|places| places.are_left());
            if let Some(Places { all, taken }) = crowded {
                let all = count(*all, "member");
                return Some(format!(
                    "{node} has volumes for {all} and takes {taken}, so that the pool's members run on \
                     separate machines"
                ));
            }
            let mut left = free.clone();
            let missing = self.local.iter().find(|storage| take(&mut left, storage).is_none())?;
            let tier = self.input.stack.tier_address(&missing.tier);
            Some(format!("{node} has no free volume of {} in {tier}", missing.size))
        };
        self.free.iter().filter_map(of_node).take(NAMED_MAX).collect()
    }
}

/// Places for members on a machine.
struct Places {
    /// As many as there are volumes for.
    all: usize,
    /// As many as may come, so that members are spread.
    taken: usize,
}

impl Places {
    fn are_left(&self) -> bool {
        self.taken < self.all
    }
}

/// Takes the smallest of the free volumes that is large enough, as the scheduler does.
fn take<'a>(left: &mut OfMachine<'a>, storage: &Storage) -> Option<&'a ObjectKey> {
    let volumes = left.get_mut(&storage.tier)?;
    let fitting = volumes.iter().enumerate().filter(|(_, (size, _))| *size >= storage.size.bytes());
    let (index, _) = fitting.min_by_key(|(_, (size, _))| *size)?;
    Some(volumes.remove(index).1)
}
