//! The list of fast paths, and their switches. See `docs/internals/fast-paths.md`.
//!
//! A fast path is a second way to do a job, which must give the result of the general path. Each one asks the session's
//! [`FastPaths`] before it runs, so that tests can turn it off, or force it on small data, and compare the results.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

macro_rules! fast_paths {
    ($($path:ident: $name:literal, $threshold:expr;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum FastPath {
            $($path,)*
        }

        impl FastPath {
            pub const ALL: &[FastPath] = &[$(FastPath::$path,)*];

            /// The name in EXPLAIN and in the view `cairn.fast_paths`.
            pub const fn name(self) -> &'static str {
                match self {
                    $(FastPath::$path => $name,)*
                }
            }

            /// The size from which the path is taken by default.
            #[inline]
            pub const fn threshold(self) -> usize {
                match self {
                    $(FastPath::$path => $threshold,)*
                }
            }
        }
    };
}

fast_paths! {
    // Uses of the text. Statements that run once must not evict others.
    StatementCache: "statement cache", 2;
    LiteralLifting: "literal lifting", 2;
    PlanCache: "plan cache", 1;
    // Runs of the plan.
    CompiledStatement: "compiled statement", 2;
    EarlyPruning: "early pruning", 1;
    SimpleExpression: "simple expression", 1;
    InPlaceAssignment: "in-place assignment", 1;
    AnnouncedChange: "announced change", 1;
    UndatedRead: "undated read", 1;
    FilterPushDown: "filter push-down", 1;
    // Estimated rows. Fewer are cheaper to send one by one than a fragment is to prepare.
    Fragment: "fragment", 500;
    // Estimated rows.
    ParallelScan: "parallel scan", 32_000;
    // Estimated rows of the largest scan. Fewer are joined or grouped in the time that preparing a pipeline takes.
    Pipeline: "pipeline", 2000;
    // Estimated rows. Fewer are read in the time that the requests to the other nodes take.
    ReplicaScan: "replica scan", 100_000;
    SpecialisedExpression: "specialised expression", 1;
    // Estimated outer rows. With fewer, no values are expected to repeat.
    SubqueryMemo: "subquery memo", 20;
    CallMemo: "call memo", 1;
    ReusedSubquery: "reused subquery", 1;
    LocalCall: "local call", 1;
    SharedRequest: "shared request", 1;
    BaseScan: "base scan", 1;
    OffsetSkip: "offset skip", 1;
    SampleSkip: "sample skip", 1;
    // Own deletions that a scan has passed.
    EmptiedSpan: "emptied span", 16;
    CatalogKeyHint: "catalog key hint", 1;
    UnreadValue: "unread value", 1;
    ForwardedStatement: "forwarded statement", 1;
    // The commit of a speculation at its proxy.
    Speculation: "validated commit", 1;
    GlobalRead: "global read", 1;
    BeginWithLock: "begin with lock", 1;
    RowIdSlice: "row id slice", 1;
    DirectWrite: "direct write", 1;
    // Rows in the batch. Fewer are encoded in the time that the change of threads takes.
    ParallelLoad: "parallel load", 256;
    CheckAtCommit: "check at commit", 1;
    // Uniqueness checks of one statement and its triggers.
    PostponedClaim: "postponed claim", 5;
    // The locks that the transaction would hold otherwise.
    ImplicitLock: "implicit lock", 1001;
    BatchedCounter: "batched counter", 1;
    AdjacentRanges: "adjacent ranges", 1;
    // Keys in the write buffer.
    BufferTail: "buffer tail", 256;
    // Writes of one statement that are out of key order.
    BufferBacklog: "buffer backlog", 1024;
    OnePhaseCommit: "one-phase commit", 1;
    ParallelCommit: "parallel commit", 1;
    DeferredResolution: "deferred resolution", 1;
    // Keys of one index, beyond the first request of the commit.
    SortedRun: "sorted run", 16;
    // Bytes of a new table or index, which then exceeds one request.
    WriteAhead: "write ahead", 512 << 10;
    Branch: "branch", 1;
    MembershipBatch: "membership batch", 1;
    CteIndex: "CTE index", 1;
    PreparedKey: "prepared key", 1;
    // Rows. Fewer are sorted in the time that waking a thread takes.
    ParallelSort: "parallel sort", 16_000;
    ScoreBound: "score bound", 1;
    GroupedViewBuild: "grouped view build", 1;
    UntouchedColumn: "untouched column", 1;
    TenantGuess: "tenant guess", 1;
}

impl FastPath {
    pub fn named(name: &str) -> Option<FastPath> {
        FastPath::ALL.iter().copied().find(|path| path.name().eq_ignore_ascii_case(name))
    }

    #[inline]
    const fn bit(self) -> u64 {
        1 << self as u32
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FastPathMode {
    On,
    Off,
    /// On, with every threshold lowered to 1.
    ///
    /// A value of 12 bytes is then stored outside its row. The first request of a commit has one key instead of 512 KiB. Partial
    /// aggregates, top-n and key filters are used even if they are not expected to reduce the rows. Shuffles keep their own setting,
    /// `cairn.shuffle_rows`, and need scans of 500 rows. The write buffer keeps the mode in which its transaction began.
    Eager,
}

/// The paths that are disabled, with a bit for each, and whether the others are eager.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FastPathChoice(u64);

impl FastPathChoice {
    const EAGER: u64 = 1 << FastPath::ALL.len();

    pub fn new(mode: FastPathMode, disabled: impl IntoIterator<Item = FastPath>) -> FastPathChoice {
        let of_mode = match mode {
            FastPathMode::On => 0,
            FastPathMode::Off => FastPathChoice::EAGER - 1,
            FastPathMode::Eager => FastPathChoice::EAGER,
        };
        FastPathChoice(disabled.into_iter().fold(of_mode, |bits, path| bits | path.bit()))
    }
}

/// The choice of one session, and how often it has taken each path. Clones share both.
#[derive(Clone, Debug)]
pub struct FastPaths(Option<Arc<Switches>>);

#[derive(Debug)]
struct Switches {
    choice: AtomicU64,
    uses: [AtomicU64; FastPath::ALL.len()],
}

impl FastPaths {
    /// For work outside sessions. The choice cannot change, and nothing is counted.
    pub const ALWAYS_ON: FastPaths = FastPaths(None);

    pub fn new(mode: FastPathMode) -> FastPaths {
        let choice = AtomicU64::new(FastPathChoice::new(mode, []).0);
        FastPaths(Some(Arc::new(Switches { choice, uses: std::array::from_fn(|_| AtomicU64::new(0)) })))
    }

    /// A function may call this in the middle of a statement, so a path must not rely on two equal responses.
    pub fn choose(&self, choice: FastPathChoice) {
        self.0.as_ref().expect("the switches belong to a session").choice.store(choice.0, Relaxed);
    }

    #[inline]
    pub fn choice(&self) -> FastPathChoice {
        FastPathChoice(self.0.as_ref().map_or(0, |switches| switches.choice.load(Relaxed)))
    }

    #[inline]
    pub fn is_enabled(&self, path: FastPath) -> bool {
        self.choice().0 & path.bit() == 0
    }

    #[inline]
    pub fn are_eager(&self) -> bool {
        self.choice().0 & FastPathChoice::EAGER != 0
    }

    /// The size from which the path is taken; `None` if it is off.
    #[inline]
    pub fn threshold(&self, path: FastPath) -> Option<usize> {
        let FastPathChoice(bits) = self.choice();
        (bits & path.bit() == 0).then(|| if bits & FastPathChoice::EAGER == 0 { path.threshold() } else { 1 })
    }

    /// Whether the path may be taken for work of this size.
    #[inline]
    pub fn allow(&self, path: FastPath, size: usize) -> bool {
        self.threshold(path).is_some_and(|threshold| size >= threshold)
    }

    /// Counts a use of the path. A session runs on one task at a time, so this needs no atomic addition.
    #[inline]
    pub fn count(&self, path: FastPath) {
        if let Some(switches) = &self.0 {
            let uses = &switches.uses[path as usize];
            uses.store(uses.load(Relaxed) + 1, Relaxed);
        }
    }

    /// For a path without a threshold whose other conditions hold: returns whether to take it, and counts that use.
    #[inline]
    pub fn take(&self, path: FastPath) -> bool {
        debug_assert_eq!(path.threshold(), 1, "{path:?} depends on a size");
        let is_taken = self.is_enabled(path);
        if is_taken {
            self.count(path);
        }
        is_taken
    }

    pub fn uses(&self, path: FastPath) -> u64 {
        self.0.as_ref().map_or(0, |switches| switches.uses[path as usize].load(Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_lists_every_path_with_its_threshold() {
        let page = include_str!("../../../../docs/internals/fast-paths.md").replace(',', "");
        for path in FastPath::ALL {
            let start = match path.threshold() {
                1 => format!("| {} | |", path.name()),
                threshold => format!("| {} | {threshold} ", path.name()),
            };
            assert!(page.lines().any(|line| line.starts_with(&start)), "no row begins with {start:?}");
        }
    }
}
