//! The shell scripts that run beside a DataNode, each assembled from its parts.

pub(super) const EXPORT: &str = concat!(include_str!("files.sh"), include_str!("backup/export.sh"));

pub(super) const IMPORT: &str = concat!(
    include_str!("numbers.sh"),
    include_str!("tables.sh"),
    include_str!("backup/import.sh")
);

pub(super) const REPAIR: &str =
    concat!(include_str!("numbers.sh"), include_str!("tables.sh"), include_str!("repair.sh"));

pub(super) const COUNTS: &str =
    concat!(include_str!("numbers.sh"), include_str!("replication/counts.sh"));
