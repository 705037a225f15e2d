//! CPU and memory measurement, and a seeded random number generator.

/// Returns the result of `work` and its CPU time in milliseconds.
pub(crate) fn timed<T>(work: impl FnOnce() -> T) -> (T, f64) {
    let before = cpu_nanos();
    let done = work();
    (done, (cpu_nanos() - before) / 1e6)
}

pub(crate) fn reset_peak_memory() {
    // If this write is denied, the peak covers the whole process lifetime.
    let _ = std::fs::write("/proc/self/clear_refs", "5");
}

/// Peak resident memory in MB (10^6 bytes).
pub(crate) fn peak_memory_mb() -> f64 {
    let all = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = all.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<f64>().ok());
    kib.unwrap_or(0.0) * 1024.0 / 1e6
}

fn cpu_nanos() -> f64 {
    let all = std::fs::read_to_string("/proc/self/schedstat").unwrap_or_default();
    all.split_whitespace().next().and_then(|nanos| nanos.parse().ok()).unwrap_or(0.0)
}

/// A deterministic generator (splitmix64; Steele, Lea and Flood 2014).
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn next(&mut self) -> u64 {
        db_engine::placement::random::splitmix(&mut self.0)
    }

    /// Draws from `left` without replacement, refilling it from `all` when it is empty.
    pub(crate) fn draw(&mut self, left: &mut Vec<u32>, all: impl FnOnce() -> Vec<u32>) -> u32 {
        if left.is_empty() {
            left.extend(all());
        }
        let index = self.next() % left.len() as u64;
        left.swap_remove(usize::try_from(index).unwrap_or_default())
    }
}
