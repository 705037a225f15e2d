//! IoTDB's Prometheus reporter. The metric names are from pages that a ConfigNode and a DataNode of
//! 2.0.1-beta served.

use crate::cluster::Role;
use crate::engine::{Alert, Exporter, Monitoring, Panel, Setting, Unsupported};
use crate::iotdb::replication::{METRICS_PORT, REPORTER_PORT, REPORTERS};

const CONFIG_NODE_PORT: u16 = 9091;
const PROMETHEUS: &str = "PROMETHEUS";
const USER: &str = "metric_prometheus_reporter_username";

pub(super) static MONITORING: Monitoring =
    Monitoring { exporter, limitation: None, alerts: &ALERTS, panels: &PANELS, collector: None };

fn exporter(role: Role, setting: Setting<'_>) -> Result<Exporter, Unsupported> {
    let (reporters, port_name, level, default_port) = match role {
        Role::Control => (
            "cn_metric_reporter_list",
            "cn_metric_prometheus_reporter_port",
            "cn_metric_level",
            CONFIG_NODE_PORT,
        ),
        _ => (REPORTERS, REPORTER_PORT, "dn_metric_level", METRICS_PORT),
    };
    let list = setting(reporters).unwrap_or(PROMETHEUS);
    if !list.split(',').any(|reporter| reporter.trim() == PROMETHEUS) {
        let help = format!("add `{PROMETHEUS}` to `{reporters}`, or remove the setting");
        return Err(Unsupported::new(format!("`{reporters}` switches the exporter off"), help));
    }
    if matches!(setting(level).map(str::trim), Some("OFF" | "CORE")) {
        let reason = format!("`{level}` omits the metrics that the alerts use");
        return Err(Unsupported::new(
            reason,
            format!("remove `{level}`, or set it to `IMPORTANT`"),
        ));
    }
    if setting(USER).is_some_and(|user| !user.is_empty()) {
        let help = format!("remove `{USER}`, and restrict access with `network_policy.scrapers`");
        return Err(Unsupported::new(format!("`{USER}` makes the exporter require a login"), help));
    }
    let port = setting(port_name).map_or(Ok(default_port), |port| port.trim().parse());
    let port = port.ok().filter(|port| *port > 0).ok_or_else(|| {
        Unsupported::new(format!("`{port_name}` is not a port"), "use a port from 1 to 65535")
    })?;
    let settings = vec![(reporters, list.to_owned()), (port_name, port.to_string())];
    Ok(Exporter { port, path: "/metrics", uses_certificates: false, settings })
}

const ALERTS: [Alert; 6] = [
    Alert {
        name: "IoTDBNodeUnknown",
        query: r#"max by (type) (node_num{MEMBERS,status="Unknown"}) > 0"#,
        minutes: 5,
        is_critical: true,
        description: "The ConfigNode leader gets no heartbeat from {{ $value }} {{ $labels.type \
                      }}(s). Run `tsinfra status`.",
    },
    Alert {
        name: "IoTDBRegionReadOnly",
        query: r#"max by (type) (region_num{MEMBERS,status="ReadOnly"}) > 0"#,
        minutes: 5,
        is_critical: true,
        description: "{{ $value }} {{ $labels.type }} replica(s) reject writes, usually because a \
                      volume is full. Run `tsinfra status`.",
    },
    Alert {
        name: "IoTDBReplicationLag",
        query: r#"max by (pod) (iot_consensus{MEMBERS,type="syncLag"}) > 100"#,
        minutes: 5,
        is_critical: false,
        description: "{{ $labels.pod }} has {{ $value }} write requests that other replicas lack. \
                      Losing its volume now causes data loss. Run `tsinfra status`.",
    },
    Alert {
        name: "IoTDBVolumeFillingUp",
        query: "min by (pod) (sys_disk_available_space{MEMBERS} / sys_disk_total_space{MEMBERS}) \
                < 0.15",
        minutes: 10,
        is_critical: false,
        description: "The volume of {{ $labels.pod }} is more than 85% full. IoTDB rejects writes \
                      at 95% by default. Increase `storage.size`.",
    },
    Alert {
        name: "IoTDBGarbageCollectionHigh",
        query: "sum by (pod) (rate(jvm_gc_pause_seconds_sum{MEMBERS}[5m])) > 0.2",
        minutes: 10,
        is_critical: false,
        description: "{{ $labels.pod }} pauses for garbage collection more than 20% of the time. \
                      Increase `resources.memory`.",
    },
    Alert {
        name: "IoTDBWriteAheadLogLarge",
        query: r#"max by (pod) (file_size{MEMBERS,name="wal"}) > 20 * 2^30"#,
        minutes: 30,
        is_critical: false,
        description: "The write-ahead log of {{ $labels.pod }} exceeds 20 GiB. IoTDB keeps it \
                      until all replicas have caught up. Run `tsinfra status`.",
    },
];

const PANELS: [Panel; 9] = [
    Panel::new(
        "Nodes by status",
        "max by (type, status) (node_num{MEMBERS})",
        "{{type}} {{status}}",
        "short",
    ),
    Panel::new(
        "Region replicas by status",
        "max by (type, status) (region_num{MEMBERS})",
        "{{type}} {{status}}",
        "short",
    ),
    Panel::new(
        "Replication lag, in write requests",
        r#"max by (pod) (iot_consensus{MEMBERS,type="syncLag"})"#,
        "{{pod}}",
        "short",
    ),
    Panel::new(
        "Points written per second",
        r#"sum by (database) (rate(leader_quantity_total{MEMBERS,name="points_in"}[5m]))"#,
        "{{database}}",
        "short",
    ),
    Panel::new(
        "Request latency, 99th percentile",
        r#"max by (type) (performance_overview_seconds{MEMBERS,quantile="0.99"})"#,
        "{{type}}",
        "s",
    ),
    Panel::new(
        "Volume space available",
        "min by (pod) (sys_disk_available_space{MEMBERS} / sys_disk_total_space{MEMBERS})",
        "{{pod}}",
        "percentunit",
    ),
    Panel::new(
        "Write-ahead log size",
        r#"max by (pod) (file_size{MEMBERS,name="wal"})"#,
        "{{pod}}",
        "bytes",
    ),
    Panel::new(
        "Heap used",
        r#"sum by (pod) (jvm_memory_used_bytes{MEMBERS,area="heap"})"#,
        "{{pod}}",
        "bytes",
    ),
    Panel::new(
        "Time in garbage collection pauses",
        "sum by (pod) (rate(jvm_gc_pause_seconds_sum{MEMBERS}[5m]))",
        "{{pod}}",
        "percentunit",
    ),
];
