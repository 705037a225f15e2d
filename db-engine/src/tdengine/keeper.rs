//! taosKeeper, which exports taosd's metrics: its database, and the alerts and panels that use it.
//!
//! The metric names are those of `tools/keeper/process/handle.go` in taosdata/TDengine at 80e229ce.
//! A scrape returns the reports of the last minute.

use crate::cluster::DatabaseSpec;
use crate::engine::{Alert, Collector, Panel};
use crate::workload::Port;

pub(super) static KEEPER: Collector = Collector {
    title: "taosKeeper",
    port: Port { name: "keeper", number: 6043 },
    path: "/metrics",
    database: "log",
    database_spec,
    settings: &["monitor", "monitorFqdn", "monitorPort"],
    alerts: &ALERTS,
    panels: &PANELS,
};

/// The options are those with which taosKeeper would create the database, so that an existing one
/// keeps its data.
fn database_spec(replicas: u32) -> DatabaseSpec {
    let options = [("buffer", "64"), ("cachemodel", "both")];
    DatabaseSpec {
        replicas,
        groups: Some(1),
        retention_days: Some(90),
        options: options.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        ..DatabaseSpec::default()
    }
}

const ALERTS: [Alert; 6] = [
    // The other alerts are silent in the worst outages, because those stop the reports too.
    Alert {
        name: "TDengineMetricsMissing",
        query: "absent(taos_cluster_info_dnodes_total{MEMBERS})",
        minutes: 5,
        is_critical: true,
        description: "No member exports the cluster's metrics. The mnodes may have no leader, the \
                      database `log` may be unavailable, or the password of root may have changed \
                      since the members started. Run `tsinfra status`.",
    },
    Alert {
        name: "TDengineVgroupsWithoutLeader",
        query: "max(taos_cluster_info_vgroups_total{MEMBERS} - \
                taos_cluster_info_vgroups_alive{MEMBERS}) > 0",
        minutes: 2,
        is_critical: true,
        description: "{{ $value }} vgroups have no leader, so their reads and writes fail. Run \
                      `tsinfra status`.",
    },
    Alert {
        name: "TDengineDnodesOffline",
        query: "max(taos_cluster_info_dnodes_total{MEMBERS} - \
                taos_cluster_info_dnodes_alive{MEMBERS}) > 0",
        minutes: 5,
        is_critical: true,
        description: "{{ $value }} dnodes are offline. Run `tsinfra status`.",
    },
    Alert {
        name: "TDengineMnodesOffline",
        query: "max(taos_cluster_info_mnodes_total{MEMBERS} - \
                taos_cluster_info_mnodes_alive{MEMBERS}) > 0",
        minutes: 5,
        is_critical: true,
        description: "{{ $value }} mnodes are offline, and one more failure can stop the cluster. \
                      Run `tsinfra status`.",
    },
    Alert {
        name: "TDengineVnodesOffline",
        query: "max(taos_cluster_info_vnodes_total{MEMBERS} - \
                taos_cluster_info_vnodes_alive{MEMBERS}) > 0",
        minutes: 10,
        is_critical: false,
        description: "{{ $value }} vnodes are offline, so their vgroups have fewer replicas. Run \
                      `tsinfra status`.",
    },
    Alert {
        name: "TDengineDiskAlmostFull",
        query: "max by (dnode_ep) (taos_dnodes_info_disk_used{MEMBERS} / \
                taos_dnodes_info_disk_total{MEMBERS}) > 0.85",
        minutes: 10,
        is_critical: false,
        description: "The data volume of {{ $labels.dnode_ep }} is more than 85% full. Increase \
                      `storage.size`, or shorten `keep`.",
    },
];

const PANELS: [Panel; 8] = [
    Panel::new("Online dnodes", "max(taos_cluster_info_dnodes_alive{MEMBERS})", "dnodes", "short"),
    Panel::new(
        "Vgroups without a leader",
        "max(taos_cluster_info_vgroups_total{MEMBERS} - taos_cluster_info_vgroups_alive{MEMBERS})",
        "vgroups",
        "short",
    ),
    per_dnode("Vnodes", "max by (dnode_ep) (taos_dnodes_info_vnodes_num{MEMBERS})", "short"),
    per_dnode("Vgroup leaders", "max by (dnode_ep) (taos_dnodes_info_masters{MEMBERS})", "short"),
    per_dnode(
        "Data volume usage",
        "max by (dnode_ep) (taos_dnodes_info_disk_used{MEMBERS} / \
         taos_dnodes_info_disk_total{MEMBERS})",
        "percentunit",
    ),
    per_dnode("taosd CPU", "max by (dnode_ep) (taos_dnodes_info_cpu_engine{MEMBERS})", "percent"),
    per_dnode("taosd memory", "max by (dnode_ep) (taos_dnodes_info_mem_engine{MEMBERS})", "kbytes"),
    Panel::new(
        "Client connections",
        "max(taos_cluster_info_connections_total{MEMBERS})",
        "connections",
        "short",
    ),
];

const fn per_dnode(title: &'static str, query: &'static str, unit: &'static str) -> Panel {
    Panel::new(title, query, "{{dnode_ep}}", unit)
}
