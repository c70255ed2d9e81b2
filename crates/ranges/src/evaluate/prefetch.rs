//! Loads the blocks that a read needs on a thread that may block, while the data does not fit into memory.
//!
//! Evaluation reads the engine synchronously, on a worker of the runtime. A worker that waits for the disk serves no other
//! session, and a node would have only as many disk reads in flight as it has cores.

use env::buggify;
use keyspace::Timestamp;
use mvcc::{Limits, Row, Visit};
use rpc::range::{ReadOp, ReadRequest};
use storage::{Engine, Latest};

use super::Evaluation;
use super::page::direction;

/// The bytes of rows that are loaded for one scan, which is about what one page visits.
const SCAN_BYTES_MAX: usize = 1 << 20;

pub async fn prefetch(request: &Evaluation<'_>, read: &ReadRequest) {
    let (engine, env) = (&request.shared.engine, &request.shared.env);
    if !engine.reads_from_disk() && !buggify!(env, "reads_from_disk", 0.01) {
        return;
    }
    let is_cached = |op: &ReadOp| matches!(op, ReadOp::Get { key, .. } if engine.has_cached(key));
    let missing: Vec<ReadOp> = read.reads.iter().filter(|op| !is_cached(op)).cloned().collect();
    if missing.is_empty() {
        return;
    }
    let (engine, at) = (engine.clone(), read.at);
    let _evaluation_reports_errors = env.blocking(move || load(&*engine, &missing, at)).await;
}

fn load(engine: &dyn Engine, reads: &[ReadOp], at: Timestamp) -> storage::Result<()> {
    let latest = Latest::new(engine);
    reads.iter().try_for_each(|op| match op {
        ReadOp::Get { key, .. } | ReadOp::Writer { key } => mvcc::get(&latest, key, at).map(drop),
        ReadOp::Scan(scan) if scan.span.is_empty() => Ok(()),
        ReadOp::Scan(scan) => {
            let limits = Limits { rows: scan.rows_max, bytes: SCAN_BYTES_MAX };
            let visit = |row: Row<'_>| Ok(Visit::Take { bytes: row.key.len() + row.value.len() });
            mvcc::scan(&latest, &scan.span, at, direction(scan), limits, visit).map(drop)
        }
    })
}
