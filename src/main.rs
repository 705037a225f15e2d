//! The `tsinfra` binary. The implementation is in the library's `cli` module.

use std::process::ExitCode;

/// The mimalloc allocator. Manifests are trees of small values, on which the system allocator
/// spends 25% of a large plan's time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    tsinfra::cli::main()
}
