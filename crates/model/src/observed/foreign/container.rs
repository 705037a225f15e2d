//! Resolves the variables and files that a foreign container gets from its pod template and from
//! ConfigMaps.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::engine::ForeignContainer;
use db_engine::simulated::environment;
use serde_json::Value;

use crate::k8s::object::{Kind, ObjectKey, text_map};
use crate::k8s::views::{ContainerView, EnvView};
use crate::names;
use crate::observed::{LiveObject, Observed};

/// Returns the ConfigMaps that a StatefulSet's pods read.
pub fn config_maps(key: &ObjectKey, set: &LiveObject) -> BTreeSet<ObjectKey> {
    let pod = set.as_set().template();
    let sources = pod
        .containers()
        .flat_map(ContainerView::env_sources)
        .filter_map(|source| source.config_map());
    let variables = pod.containers().flat_map(ContainerView::env).filter_map(EnvView::config_map);
    let names =
        sources.chain(variables).chain(pod.volumes().filter_map(|volume| volume.config_map()));
    names.map(|name| config_map_key(key, name)).collect()
}

fn config_map_key(set: &ObjectKey, name: &str) -> ObjectKey {
    ObjectKey { kind: Kind::ConfigMap, name: name.to_owned(), ..set.clone() }
}

/// True if an image's repository path contains one of `words`. The registry's host and the tag do
/// not identify the program.
pub fn has_image_word(image: &str, words: &[&str]) -> bool {
    let has_host = |first: &str| first.contains(['.', ':']);
    let path =
        image.split_once('/').filter(|(first, _)| has_host(first)).map_or(image, |(_, path)| path);
    let path = path.split([':', '@']).next().unwrap_or_default();
    words.iter().any(|word| path.contains(word))
}

/// Resolves a container as it runs in the StatefulSet's first pod.
pub(super) fn resolve(
    observed: &Observed,
    key: &ObjectKey,
    set: &LiveObject,
    container: ContainerView<'_>,
) -> ForeignContainer {
    let data = |name: &str| {
        let live = observed.objects.get(&config_map_key(key, name));
        text_map(live.and_then(|live| live.metadata().data()))
    };
    // Kubernetes does not expand references in a value from a ConfigMap.
    let literal = |value: &str| value.replace('$', "$$");
    let imported = container.env_sources().flat_map(|source| {
        let entries = source.config_map().map(data).unwrap_or_default().into_iter();
        entries.map(move |(name, value)| {
            (format!("{}{name}", source.prefix().unwrap_or_default()), literal(&value))
        })
    });
    let declared = container.env().filter_map(|variable| {
        let value = match (variable.field_path(), variable.config_map()) {
            (Some("metadata.name"), _) => names::pod(key, 0).name,
            (Some("metadata.namespace"), _) => key.namespace.clone()?,
            (_, Some(map)) => literal(data(map).get(variable.config_map_key()?)?),
            _ if variable.source().is_some() => return None,
            _ => variable.value().unwrap_or_default().to_owned(),
        };
        Some((variable.name()?.to_owned(), value))
    });
    let mut files = BTreeMap::new();
    for mount in container.mounts() {
        let Some(volume) =
            set.as_set().template().volumes().find(|volume| volume.name() == mount.name())
        else {
            continue;
        };
        for (entry, text) in volume.config_map().map(data).unwrap_or_default() {
            let item = volume.config_map_items().find(|item| item["key"] == entry.as_str());
            let file = if volume.config_map_items().len() == 0 {
                Some(entry.as_str())
            } else {
                item.and_then(|item| item["path"].as_str())
            };
            let path = mount.path().unwrap_or_default().trim_end_matches('/');
            let path = match (file, mount.sub_path()) {
                (Some(file), None) => format!("{path}/{file}"),
                (Some(file), Some(only)) if file == only => path.to_owned(),
                _ => continue,
            };
            files.insert(path, text);
        }
    }
    let words = container
        .command()
        .chain(container.args())
        .filter_map(Value::as_str)
        .flat_map(str::split_whitespace);
    ForeignContainer {
        has_engine_image: false,
        image: container.image().unwrap_or_default().to_owned(),
        words: words
            .filter(|word| *word != "\\")
            .map(|word| word.replace(['"', '\''], "").trim_end_matches(';').to_owned())
            .collect(),
        env: environment(imported.chain(declared)),
        files,
    }
}
