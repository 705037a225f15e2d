//! The init container that stops an imported member from starting without its data. Such a member would join as a new member,
//! or bootstrap a second cluster.
//!
//! The state lists the members that still have the PVC that they were imported with. All other members may start empty.

use db_engine::drivers::driver;
use db_engine::workload::Workload;
use serde_json::{Value, json};
use tsinfra_model::inventory::{INHERITED_MEMBERS_KEY, Inventory};
use tsinfra_model::names::ResourceNames;
use tsinfra_model::stack::{Cluster, Pool, Stack};

const CONTAINER: &str = "check-data";

pub(super) fn container(
    stack: &Stack,
    (cluster, pool): (&Cluster, &Pool),
    names: &ResourceNames,
    workload: &Workload,
) -> Option<Value> {
    let dir = workload.persistent_dirs.first().filter(|_| names.is_inherited)?;
    let (path, marker) = (dir.mount_path, driver(cluster.engine).data_marker(pool.role));
    let script = format!(
        r#"case " $INHERITED_MEMBERS " in *" $POD_NAME "*) ;; *) exit 0;; esac
for found in {path}/{marker}; do [ -e "$found" ] && exit 0; done
echo "$POD_NAME was imported with data, but {path} has no {marker}. Restore the data in the volume, or run: tsinfra replace STACK $POD_NAME"
exit 1"#
    );
    let members = json!({ "name": Inventory::key(&stack.namespace, &stack.name).name, "key": INHERITED_MEMBERS_KEY, "optional": true });
    let container = json!({
        "name": CONTAINER,
        "command": ["/bin/sh", "-c", script],
        "env": [
            { "name": "POD_NAME", "valueFrom": { "fieldRef": { "apiVersion": "v1", "fieldPath": "metadata.name" } } },
            { "name": "INHERITED_MEMBERS", "valueFrom": { "configMapKeyRef": members } },
        ],
        "resources": super::resources(pool),
        "securityContext": super::container_security(workload),
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "volumeMounts": [super::claim_mount(names, dir)],
    });
    Some(super::with_image(container, cluster, workload))
}
