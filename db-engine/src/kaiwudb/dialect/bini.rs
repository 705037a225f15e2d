//! The KaiwuDB 1 dialect. Its source is not public and it has not been run with tsinfra, so little
//! more than its CLI is known.
//!
//! `bini:release2.0` has `node status` with ZNBase's columns, `node decommission`, `init`, `sql`,
//! `--insecure` and `--host`. Everything else is assumed to match its contemporary ZNBase
//! (Yangjxxxxx/ZNBase at dcf993b7). The CLI path was tested in real pods, with KWDB 3.2.1 behind a
//! wrapper that imitates ZNBase's arguments and output.

use std::sync::LazyLock;

use super::{BuiltInZones, DefaultSettings, KaiwudbDialect, ServerBinary, names, znbase};
use crate::cluster::KaiwudbVariant;

pub static BINI: KaiwudbDialect = KaiwudbDialect {
    variant: KaiwudbVariant::Bini,
    program: ServerBinary {
        container: "bini",
        // No registry has this image, so the name stays short and resolves to an image loaded onto
        // the node.
        repository: "bini",
        tag_prefix: "release",
        path: "/bini/bini",
        store: "/bini/bini-data",
        // It is unknown whether this version supports certificates.
        certificates: "/bini/bini-certs",
        locality_variable: "POD_LOCALITY",
        skip_key_check_variable: "BINI_SKIP_KEY_PERMISSION_CHECK",
        brpc_port: None,
    },
    direct: None,
    zones: BuiltInZones { exclude_compute: None, ..znbase::ZONES },
    // Every related dialect has this setting.
    settings: DefaultSettings { defaults: SETTINGS, names: LazyLock::new(|| names(SETTINGS)) },
    has_time_series: false,
};

const SETTINGS: &str = "cluster.organization=\n";
