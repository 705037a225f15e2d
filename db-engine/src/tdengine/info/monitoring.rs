//! taosAdapter's Prometheus endpoint, which is always on. taosd has no endpoint of its own.

use crate::engine::{Alert, Exporter, Monitoring, Panel};
use crate::tdengine::workload::REST_PORT;

pub(super) static MONITORING: Monitoring = Monitoring {
    exporter: |_, _| {
        let settings = Vec::new();
        Ok(Exporter { port: REST_PORT, path: "/metrics", uses_certificates: false, settings })
    },
    limitation: Some(
        "TDengine's members export only taosAdapter's process metrics. Metrics of vgroups, mnodes and disks require \
         taosKeeper, which tsinfra does not run. Also alert on `tsinfra status --detailed-exitcode`.",
    ),
    alerts: &[Alert {
        name: "TDengineAdapterMemoryHigh",
        query: "max by (pod) (taosadapter_system_mem_percent{MEMBERS}) > 50",
        minutes: 10,
        is_critical: false,
        description: "taosAdapter in {{ $labels.pod }} uses more than 50% of the memory, and taosd needs the rest. Increase \
            `resources.memory`.",
    }],
    panels: &[
        Panel::new(
            "taosAdapter CPU",
            "max by (pod) (taosadapter_system_cpu_percent{MEMBERS})",
            "{{pod}}",
            "percent",
        ),
        Panel::new(
            "taosAdapter memory",
            "max by (pod) (taosadapter_system_mem_percent{MEMBERS})",
            "{{pod}}",
            "percent",
        ),
    ],
};
