//! Builds the Grafana dashboard of an engine. Variables select the data source, the stack and the
//! cluster.

use db_engine::cluster::EngineKind;
use db_engine::drivers::driver;
use db_engine::engine::{MEMBERS, Panel};
use serde_json::{Value, json};
use tsinfra_model::stack::Cluster;

const MEMBERS_UP: Panel = Panel::new(
    "Members that Prometheus can scrape",
    "min by (pod) (up{MEMBERS})",
    "{{pod}}",
    "short",
);

const MATCHERS: &str = r#"tsinfra_dev_stack="$stack",tsinfra_dev_cluster="$cluster""#;

/// The width and height of a panel. Grafana's grid has 24 columns.
const PANEL_SIZE: (usize, usize) = (12, 8);

/// Returns the panels for these clusters of the engine. Without clusters, returns all of its panels.
pub fn json(engine: EngineKind, clusters: &[&Cluster]) -> Value {
    let monitoring = driver(engine).info().monitoring;
    let is_needed = |has_collector: bool| {
        let mut choices = clusters.iter().map(|cluster| cluster.collector().is_some());
        clusters.is_empty() || choices.any(|choice| choice == has_collector)
    };
    let collected = match monitoring.collector {
        Some(collector) if is_needed(true) => collector.panels,
        _ => &[],
    };
    let exported = if is_needed(false) { monitoring.panels } else { &[] };
    let source = json!({ "type": "prometheus", "uid": "${datasource}" });
    let panels = std::iter::once(&MEMBERS_UP).chain(collected).chain(exported);
    let panels = panels.enumerate().map(|(index, panel)| {
        let (width, height) = PANEL_SIZE;
        let query = panel.query.replace(MEMBERS, MATCHERS);
        json!({
            "id": index + 1,
            "type": "timeseries",
            "title": panel.title,
            "datasource": source,
            "gridPos": { "x": index % 2 * width, "y": index / 2 * height, "w": width, "h": height },
            "fieldConfig": { "defaults": { "unit": panel.unit }, "overrides": [] },
            "targets": [{ "refId": "A", "expr": query, "legendFormat": panel.legend }],
        })
    });
    let variable = |name: &str, series: &str| {
        let query = format!("label_values({series}, tsinfra_dev_{name})");
        json!({ "name": name, "type": "query", "datasource": source, "query": query, "refresh": 2 })
    };
    json!({
        "uid": format!("tsinfra-{engine}"),
        "title": format!("{} (tsinfra)", engine.title()),
        "tags": ["tsinfra", engine.as_str()],
        "schemaVersion": 39,
        "time": { "from": "now-6h", "to": "now" },
        "templating": { "list": [
            { "name": "datasource", "type": "datasource", "query": "prometheus" },
            variable("stack", "up"),
            variable("cluster", r#"up{tsinfra_dev_stack="$stack"}"#),
        ] },
        "panels": Vec::from_iter(panels),
    })
}
