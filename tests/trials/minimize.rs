//! Reduces a failing sequence of faults, steps or bytes to the items that the failure needs.

/// Returns a subsequence that still fails, and that passes if any one more item is removed.
pub(crate) fn minimize<T: Clone>(mut items: Vec<T>, fails: impl Fn(&[T]) -> bool) -> Vec<T> {
    // Large parts go first, because each attempt can take many seconds.
    let mut size = items.len().div_ceil(2).max(1);
    loop {
        let length_before = items.len();
        let mut end = items.len();
        while end > 0 {
            let start = end.saturating_sub(size);
            let shorter = [&items[..start], &items[end..]].concat();
            if fails(&shorter) {
                items = shorter;
            }
            end = start;
        }
        if size == 1 && items.len() == length_before {
            return items;
        }
        size = size.div_ceil(2);
    }
}
