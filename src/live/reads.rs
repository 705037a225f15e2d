//! The fewest requests that show the objects of a scope. Pure.

use std::collections::{BTreeMap, BTreeSet};

use crate::live::listing::{is_listable, selector};
use crate::object::{Kind, LABEL_CLUSTER, LABEL_JOB, Labels, ObjectKey};
use crate::observed::{DatabaseScope, Scope};

/// How many objects a LIST shows for the server's work of one GET.
const LISTED_FOR_A_GET: usize = 16;
/// Fewer objects of a kind than this are read one by one.
const GETS_MAX: usize = 8;

/// One request, or one a page.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Read<'a> {
    /// All objects that a label selector means.
    List { kind: Kind, namespace: Option<&'a str>, selector: String },
    /// One object.
    Get(&'a ObjectKey),
}

impl Read<'_> {
    fn is_all(&self, of: (Kind, Option<&str>)) -> bool {
        matches!(self, Self::List { kind, namespace, selector } if (*kind, *namespace) == of && selector.is_empty())
    }
}

/// The requests for the objects of a scope, and for the pods that its databases are asked through. They may show more.
/// `sizes`: how many objects of each kind there were, where a list has told.
pub(super) fn of<'a>(scope: &'a Scope, sizes: &BTreeMap<Kind, usize>) -> Vec<Read<'a>> {
    let mut wanted: BTreeMap<(Kind, Option<&str>), BTreeSet<Read<'a>>> = BTreeMap::new();
    let mut list = |kind, namespace, selector| {
        wanted.entry((kind, namespace)).or_default().insert(Read::List {
            kind,
            namespace,
            selector,
        });
    };
    for (kind, owners) in
        [(Kind::Pod, &scope.pods_of), (Kind::PersistentVolumeClaim, &scope.claims_of)]
    {
        owners.iter().for_each(|owner| list(kind, owner.namespace.as_deref(), of_owner(owner)));
    }
    let held = scope.holdings.iter().map(|(database, _)| database);
    for DatabaseScope { namespace, labels, .. } in scope.databases.iter().chain(held) {
        list(Kind::Pod, Some(namespace), selector(labels));
    }
    for key in &scope.gets {
        wanted.entry((key.kind, key.namespace.as_deref())).or_default().insert(Read::Get(key));
    }
    let labelled = |kind, namespace, labels: &Labels| Read::List {
        kind,
        namespace,
        selector: selector(labels),
    };
    let lists = scope.lists.iter().map(|it| labelled(it.kind, it.namespace.as_deref(), &it.labels));
    let mut reads: Vec<Read<'a>> = lists.collect();
    wanted.retain(|place, _| !reads.iter().any(|read| read.is_all(*place)));
    for ((kind, namespace), single) in wanted {
        let size = sizes.get(&kind).copied().unwrap_or(0);
        match is_listable(kind) && single.len() >= GETS_MAX.max(size / LISTED_FOR_A_GET) {
            true => reads.push(labelled(kind, namespace, &Labels::new())),
            false => reads.extend(single),
        }
    }
    reads
}

/// The selector for the pods and claims of a Job or a StatefulSet.
fn of_owner(owner: &ObjectKey) -> String {
    if owner.kind == Kind::Job {
        return format!("{LABEL_JOB}={}", owner.name);
    }
    let clusters: Vec<&str> = owner.possible_clusters().collect();
    match clusters.is_empty() {
        true => String::new(),
        false => format!("{LABEL_CLUSTER} in ({})", clusters.join(",")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_objects_are_listed_where_that_is_allowed_and_cheaper() {
        let requests = |kind, wanted, there| {
            let gets =
                (0..wanted).map(|number| ObjectKey::within(kind, "tsdb", format!("a-{number}")));
            let scope = Scope { gets: gets.collect(), ..Scope::default() };
            of(&scope, &[(kind, there)].into()).len()
        };
        assert_eq!(requests(Kind::Service, 3, 3), 3);
        assert_eq!(requests(Kind::Service, 20, 100), 1);
        assert_eq!(requests(Kind::Service, 20, 10_000), 20);
        assert_eq!(requests(Kind::Secret, 20, 0), 20);
    }

    #[test]
    fn members_are_selected_by_each_name_their_cluster_may_have() {
        let set = ObjectKey::within(Kind::StatefulSet, "tsdb", "site--b-hot-data");
        assert_eq!(of_owner(&set), "tsinfra.dev/cluster in (site,site--b,site--b-hot)");
    }
}
