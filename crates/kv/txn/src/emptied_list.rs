//! Lists whose memory passes from one transaction to the next.

/// A larger list is freed, so that a spare transaction stays small.
const KEPT_ITEMS_MAX: usize = 32;

/// Takes `list` without its items.
#[inline]
pub(crate) fn take_emptied<T>(list: &mut Vec<T>) -> Vec<T> {
    list.clear();
    Some(std::mem::take(list)).filter(|list| list.capacity() <= KEPT_ITEMS_MAX).unwrap_or_default()
}
