//! The order in which a commit checks that inserted keys are absent.

use crate::BufferedWrites;

/// A commit of at most this size has one request for each range.
const SMALL_COMMIT_BYTES: usize = 64 << 10;

impl BufferedWrites<'_> {
    /// True if the commit would report the lowest of `keys` that exists, once `bytes` more have been written. That needs one request
    /// for all of them. The result is only as recent as the range cache.
    pub fn checks_in_key_order<'k>(self, keys: impl Iterator<Item = &'k [u8]>, bytes: usize) -> bool {
        let core = self.core();
        let mut ranges = keys.map(|key| core.client.router.cached(key).map(|route| route.descriptor.id));
        let Some(first) = ranges.next().flatten() else { return false };
        ranges.all(|range| range == Some(first))
            && !core.fast_paths.are_eager()
            && self.commit_bytes() + bytes <= SMALL_COMMIT_BYTES
    }
}
