//! The `tsinfra` program: all it does is in the library's `cli` room.

use std::process::ExitCode;

/// Manifests are trees of small values, and the system's allocator spends a quarter of a large plan's time on those.
#[global_allocator]
static MEMORY: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    tsinfra::cli::main()
}
