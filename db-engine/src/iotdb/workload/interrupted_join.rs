//! Corrects the ID of a ConfigNode that restarted partway through its first join.
//!
//! A ConfigNode gets its ID when it registers, but stores the ID only after the leader has added it
//! to the Raft group. If it restarts in between, it registers again and gets another ID. The leader
//! meanwhile adds the first ID, and the new process acknowledges that ID's log entries. The cluster
//! then lists the ConfigNode as `Running`, but the ConfigNode rejects every vote request, because
//! its own ID is not in the group. A cluster of three then cannot elect a leader if another
//! ConfigNode fails.
//!
//! The Raft files are a valid replica of the first ID, so a restart with that ID repairs the
//! ConfigNode. Deleting them does not: IoTDB 2.0.1-beta keeps trying to add the first ID, and
//! admits no other member meanwhile. IoTDB 2.0.12 lists both IDs for the address, and the lower one
//! is the first.

/// Returns the script that runs before a ConfigNode starts. `home` is IoTDB's installation
/// directory.
///
/// The script stores the ID that the member list has for the ConfigNode's address. If an earlier
/// start created the system directory but did not join, the list is not known yet. A background
/// loop then restarts the container once the IDs differ. The loop also runs after a correction,
/// because the list is outdated while a replaced member replays the log.
pub fn script(home: &str) -> String {
    format!(
        r#"(
cd {home} || exit
SYSTEM=${{cn_system_dir:-data/confignode/system}}
FILE=$SYSTEM/confignode-system.properties
has_wrong_id() {{
  LISTED=$(grep -s ^config_node_list= "$FILE" | tr '=;' '\n\n' | grep -F ",$cn_internal_address\\:" | cut -d, -f1 | sort -n | head -n 1)
  [[ $LISTED =~ ^[0-9]+$ ]] && grep -q ^config_node_id= "$FILE" && ! grep -qx "config_node_id=$LISTED" "$FILE"
}}
if has_wrong_id; then
  echo "tsinfra: changing config_node_id to $LISTED, which is the ID that the cluster lists for this address"
  sed "s/^config_node_id=.*/config_node_id=$LISTED/" "$FILE" >"$FILE.new" && sync "$FILE.new" && mv "$FILE.new" "$FILE" || exit
elif [[ -e $FILE || ! -d $SYSTEM ]]; then
  exit
fi
while sleep 3; do
  has_wrong_id && echo "tsinfra: restarting, because this ConfigNode has joined with a wrong ID" && kill 0
done &
)"#
    )
}
