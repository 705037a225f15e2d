//! Leaves a marker on a DataNode's volume if its process stops without flushing the write-ahead
//! log.
//!
//! With `wal_mode = ASYNC`, a replica acknowledges rows that are only in memory. After an unclean
//! stop, no peer resends those rows and no gauge shows the gap. Kubernetes loses a container's exit
//! status when the pod is replaced, so the marker is stored on the volume. Containers report it in
//! their termination message.

use crate::engine::UNCLEAN_STOP;

/// The directory for tsinfra's own files on the data volume.
pub const STATE_DIR: &str = "/iotdb/data/tsinfra";

/// Returns a shell command that reports an earlier unclean stop in the termination message. A
/// process writes its start time to the file `running`, and deletes the file on a clean stop. The
/// next start renames a leftover file to `unclean`.
pub(super) fn report_command() -> String {
    format!(
        "for f in {STATE_DIR}/unclean {STATE_DIR}/running; do if [ -e $f ]; then {{ printf \
         '{UNCLEAN_STOP}: '; cat $f; }} > /dev/termination-log; fi; done"
    )
}

/// Returns the script that runs a DataNode and leaves a marker file if it stops uncleanly.
/// dumb-init sends SIGTERM to the process group, and the shell waits for the JVM. Exit codes 0, 143
/// (SIGTERM) and 255 (`System.exit(-1)`) count as clean, because they follow the JVM's shutdown
/// hook, which flushes the write-ahead log.
pub(super) fn script() -> String {
    format!(
        r#"mkdir -p {STATE_DIR}
{report}
[ ! -e {STATE_DIR}/running ] || mv {STATE_DIR}/running {STATE_DIR}/unclean
date -u '+process started at %Y-%m-%dT%H:%M:%SZ' > {STATE_DIR}/running
sync {STATE_DIR}/running {STATE_DIR}
trap : TERM INT
/iotdb/sbin/entrypoint.sh datanode
code=$?
case $code in 0|143|255) rm -f {STATE_DIR}/running; sync {STATE_DIR} ;; esac
exit $code"#,
        report = report_command()
    )
}
