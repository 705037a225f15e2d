//! Keeps clients away from a DataNode of a different cluster.
//!
//! A seed ConfigNode that has lost its volume bootstraps a second cluster, which has the default
//! password. An empty DataNode would register there and become Ready. A DataNode stores the
//! cluster's ID when it registers, before it opens its client port (`DataNode.java` and
//! `IoTDBStartCheck.serializeClusterID` in apache/iotdb).

/// Returns the script that runs before a DataNode starts. `home` is IoTDB's installation directory.
///
/// The script exits if the volume has a different ID than the state. While the volume has no ID, a
/// background loop waits for the registration, and kills the container's processes after a wrong
/// one. The loop ends after an hour, because releases before 1.3.1 store no ID.
pub fn script(home: &str) -> String {
    format!(
        r#"(
cd {home} || exit
[ -n "$TSINFRA_CLUSTER_ID" ] || exit 0
SYSTEM=${{dn_system_dir:-data/datanode/system}}
read_id() {{
  FOUND=$(grep -sh ^cluster_id= "$SYSTEM/system.properties" "$SYSTEM/schema/system.properties" | head -n 1 | cut -d= -f2)
  [ -n "$FOUND" ]
}}
is_foreign() {{
  [ "$FOUND" != "$TSINFRA_CLUSTER_ID" ] || return
  echo "tsinfra: this volume belongs to cluster $FOUND, not to cluster $TSINFRA_CLUSTER_ID. Restore the member's own volume, or run: tsinfra replace STACK $POD_NAME"
}}
if read_id; then
  ! is_foreign
  exit
fi
{{
  until read_id || [ $SECONDS -gt 3600 ]; do sleep 0.3; done
  read_id && is_foreign && kill -KILL 0
}} &
) || exit"#
    )
}
