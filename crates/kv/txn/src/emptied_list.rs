//! Lists whose memory passes from one transaction to the next.

/// A larger list is freed, so that a spare transaction stays small.
const KEPT_ITEMS_MAX: usize = 32;

/// Removes all items of `list`, which keeps its memory if that is small.
#[inline]
pub(crate) fn empty<T>(list: &mut Vec<T>) {
    if list.capacity() > KEPT_ITEMS_MAX {
        *list = Vec::new();
    } else if !list.is_empty() {
        list.clear();
    }
}
