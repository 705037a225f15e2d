//! KaiwuDB's Prometheus endpoint, which is always on. The metric names are from a page that KWDB
//! 3.2.1 served.

use crate::engine::{Alert, Exporter, Monitoring, Panel};
use crate::kaiwudb::workload::HTTP_PORT;

pub(super) static MONITORING: Monitoring = Monitoring {
    exporter: |_, _| {
        let settings = Vec::new();
        Ok(Exporter { port: HTTP_PORT, path: "/_status/vars", uses_certificates: true, settings })
    },
    collector: None,
    limitation: None,
    alerts: &ALERTS,
    panels: &PANELS,
};

const ALERTS: [Alert; 5] = [
    Alert {
        name: "KaiwuDBRangesUnavailable",
        query: "sum(ranges_unavailable{MEMBERS}) > 0",
        minutes: 2,
        is_critical: true,
        description: "{{ $value }} range(s) have no quorum, so reads and writes of their data \
                      fail. Run `tsinfra status`.",
    },
    Alert {
        name: "KaiwuDBRangesUnderreplicated",
        query: "sum(ranges_underreplicated{MEMBERS}) > 0",
        minutes: 15,
        is_critical: false,
        description: "{{ $value }} range(s) lack a replica. Run `tsinfra status` before you stop \
                      any node.",
    },
    Alert {
        name: "KaiwuDBVolumeFillingUp",
        query: "min by (pod) (capacity_available{MEMBERS} / capacity{MEMBERS}) < 0.15",
        minutes: 10,
        is_critical: false,
        description: "The volume of {{ $labels.pod }} is more than 85% full. Increase \
                      `storage.size`.",
    },
    Alert {
        name: "KaiwuDBRaftRequestsStuck",
        query: "sum by (pod) (requests_slow_raft{MEMBERS}) > 0",
        minutes: 5,
        is_critical: false,
        description: "{{ $labels.pod }} has {{ $value }} request(s) that are stuck in \
                      replication. Check its disk and network.",
    },
    Alert {
        name: "KaiwuDBClockOffsetHigh",
        query: "max by (pod) (abs(clock_offset_meannanos{MEMBERS})) > 300e6",
        minutes: 5,
        is_critical: false,
        description: "The clock of {{ $labels.pod }} differs from the other members by more than \
                      300 ms. Check the time synchronization of its Kubernetes node.",
    },
];

const PANELS: [Panel; 9] = [
    Panel::new("Live nodes", "min(liveness_livenodes{MEMBERS})", "nodes", "short"),
    Panel::new("Unavailable ranges", "sum(ranges_unavailable{MEMBERS})", "ranges", "short"),
    Panel::new(
        "Under-replicated ranges",
        "sum(ranges_underreplicated{MEMBERS})",
        "ranges",
        "short",
    ),
    Panel::new("Replicas", "sum by (pod) (replicas{MEMBERS})", "{{pod}}", "short"),
    Panel::new(
        "SQL statements per second",
        "sum by (pod) (rate(sql_query_count{MEMBERS}[5m]))",
        "{{pod}}",
        "short",
    ),
    Panel::new("SQL connections", "sum by (pod) (sql_conns{MEMBERS})", "{{pod}}", "short"),
    Panel::new(
        "Volume space available",
        "min by (pod) (capacity_available{MEMBERS} / capacity{MEMBERS})",
        "{{pod}}",
        "percentunit",
    ),
    Panel::new("Resident memory", "max by (pod) (sys_rss{MEMBERS})", "{{pod}}", "bytes"),
    Panel::new("Clock offset", "max by (pod) (clock_offset_meannanos{MEMBERS})", "{{pod}}", "ns"),
];
