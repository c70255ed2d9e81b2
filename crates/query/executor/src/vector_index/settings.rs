//! What pgvector's search settings mean for a tree of clusters.

use catalog::IndexMethod;

use super::format::VectorFormat;
use crate::Context;

/// The unit of `hnsw.scan_mem_multiplier`: PostgreSQL's default `work_mem`.
const SCAN_MEMORY_BYTES: f64 = 4.0 * 1024.0 * 1024.0;

pub struct SearchSettings {
    pub is_relaxed: bool,
    effort: Effort,
}

/// How many leaves a search reads at least, and when it leaves the index for lack of rows.
enum Effort {
    Hnsw {
        leaves_min: usize,
        rows_max: usize,
        bytes_max: usize,
    },
    /// The limits are fractions of all leaves.
    IvfFlat {
        share_min: f64,
        share_max: f64,
    },
}

impl SearchSettings {
    pub fn of(ctx: &Context, format: &VectorFormat) -> SearchSettings {
        let text = |name: &str| ctx.shared.host.environment().setting(name);
        let number = |name: &str| text(name).and_then(|value| value.parse::<f64>().ok()).unwrap_or(1.0);
        let (mode, effort) = if format.method == IndexMethod::IvfFlat {
            let [share_min, share_max] =
                ["ivfflat.probes", "ivfflat.max_probes"].map(|it| number(it) / format.lists as f64);
            ("ivfflat.iterative_scan", Effort::IvfFlat { share_min, share_max: share_max.max(share_min) })
        } else {
            let [leaves_min, rows_max] = ["hnsw.ef_search", "hnsw.max_scan_tuples"].map(|it| number(it) as usize);
            let bytes_max = (number("hnsw.scan_mem_multiplier") * SCAN_MEMORY_BYTES) as usize;
            ("hnsw.iterative_scan", Effort::Hnsw { leaves_min, rows_max, bytes_max })
        };
        SearchSettings { is_relaxed: text(mode).is_some_and(|mode| mode == "relaxed_order"), effort }
    }

    /// Whether the session has asked for all rows to be measured.
    pub fn is_exact(&self) -> bool {
        matches!(self.effort, Effort::IvfFlat { share_min, .. } if share_min >= 1.0)
    }

    /// The number of leaves to read at first, of a tree that has so many.
    pub fn beam(&self, leaves: u64) -> usize {
        match self.effort {
            Effort::Hnsw { leaves_min, .. } => leaves_min,
            Effort::IvfFlat { share_min, .. } => (leaves as f64 * share_min).ceil() as usize,
        }
    }

    /// For a search that has visited so many `rows`, whose keys take so many `bytes`, in this `share` of the leaves.
    pub fn are_exceeded(&self, rows: usize, bytes: usize, share: f64) -> bool {
        match self.effort {
            Effort::Hnsw { rows_max, bytes_max, .. } => rows > rows_max || bytes > bytes_max,
            Effort::IvfFlat { share_max, .. } => share > share_max,
        }
    }
}
