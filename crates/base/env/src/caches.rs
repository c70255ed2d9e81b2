//! The switches of a node's caches and read-aheads. See `docs/internals/caches.md`.

use std::str::FromStr;

/// A cache or a read-ahead that can be switched off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caching {
    BlockCache,
    SpanCache,
    RowCache,
    ColumnCache,
    EmptySpans,
    ColumnPatches,
    NeighbourLeaves,
    NeighbourColumns,
    ScanAhead,
    DiskPrefetch,
    RangesAhead,
    ScanTasks,
}

impl Caching {
    /// All of them, each with its name on the command line.
    pub const ALL: [(Caching, &'static str); 12] = [
        (Caching::BlockCache, "block-cache"),
        (Caching::SpanCache, "span-cache"),
        (Caching::RowCache, "row-cache"),
        (Caching::ColumnCache, "column-cache"),
        (Caching::EmptySpans, "empty-spans"),
        (Caching::ColumnPatches, "column-patches"),
        (Caching::NeighbourLeaves, "neighbour-leaves"),
        (Caching::NeighbourColumns, "neighbour-columns"),
        (Caching::ScanAhead, "scan-ahead"),
        (Caching::DiskPrefetch, "disk-prefetch"),
        (Caching::RangesAhead, "ranges-ahead"),
        (Caching::ScanTasks, "scan-tasks"),
    ];
}

impl FromStr for Caching {
    type Err = String;

    fn from_str(name: &str) -> Result<Caching, String> {
        let found = Caching::ALL.into_iter().find_map(|(caching, own)| (own == name).then_some(caching));
        found.ok_or_else(|| format!("expected one of {}", Caching::ALL.map(|(_, name)| name).join(", ")))
    }
}

/// The set of enabled caches and read-aheads. All are on by default.
#[derive(Clone, Copy, Debug, Default)]
pub struct CacheSwitches {
    off: u16,
}

impl CacheSwitches {
    /// The default switches for a node with `cache_bytes` of cache memory. With none, the data caches are off.
    pub fn for_memory(cache_bytes: usize) -> CacheSwitches {
        let caches = [Caching::SpanCache, Caching::RowCache, Caching::ColumnCache, Caching::EmptySpans];
        caches.into_iter().filter(|_| cache_bytes == 0).fold(CacheSwitches::default(), CacheSwitches::without)
    }

    #[must_use]
    pub fn without(self, caching: Caching) -> CacheSwitches {
        CacheSwitches { off: self.off | (1 << caching as u16) }
    }

    #[inline]
    pub fn has(self, caching: Caching) -> bool {
        self.off & (1 << caching as u16) == 0
    }
}
