//! The downgrades that TDengine supports.
//!
//! The rules are those of "TDengine Versioning Rules" in the vendor's release history: a change of
//! the fourth number is reversible and rolling, a change of the third is reversible with a full
//! stop, and a change of the first two is not reversible.

use crate::cluster::version_numbers;
use crate::engine::DowngradeSupport;

/// 3.3.7.0 replaced the stream engine, and does not start on the streams and snodes of earlier
/// releases. Nothing shows that an earlier release starts on the new ones, so tsinfra makes an
/// exception to the vendor's rule.
const NEW_STREAM_ENGINE: [u64; 3] = [3, 3, 7];

pub(super) fn support(newer: &str, older: &str) -> DowngradeSupport {
    let feature_release = |version| version_numbers(version).first_chunk::<3>().copied();
    match feature_release(newer).zip(feature_release(older)) {
        Some((newer, older)) if newer == older => DowngradeSupport::Rolling,
        Some((newer, older))
            if newer[..2] == older[..2]
                && (newer < NEW_STREAM_ENGINE) == (older < NEW_STREAM_ENGINE) =>
        {
            DowngradeSupport::FullStop
        }
        _ => DowngradeSupport::Unsupported,
    }
}
