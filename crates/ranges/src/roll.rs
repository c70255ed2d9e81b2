//! A line for each replica of the node, for those who go through all of them every second.
//!
//! To ask ten thousand sleeping replicas costs several cache misses each, which was most of what an idle node did. So a
//! replica says when it changes, and only its line is written anew when somebody looks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use keyspace::RangeId;
use parking_lot::{Mutex, MutexGuard};

use crate::replica::{Replica, StatusMark};

type Changed = Arc<Mutex<Vec<RangeId>>>;

pub struct Line {
    pub mark: StatusMark,
    pub has_defect: bool,
}

#[derive(Default)]
pub struct Roll {
    lines: Mutex<BTreeMap<RangeId, Line>>,
    changed: Changed,
}

/// By which a replica tells the roll.
#[derive(Debug)]
pub struct Notice {
    range: RangeId,
    is_given: AtomicBool,
    changed: Changed,
}

impl Notice {
    /// After the change.
    pub fn give(&self) {
        if !self.is_given.swap(true, Ordering::AcqRel) {
            self.changed.lock().push(self.range);
        }
    }
}

impl Roll {
    pub fn notice(&self, range: RangeId) -> Notice {
        Notice { range, is_given: AtomicBool::new(false), changed: self.changed.clone() }
    }

    /// A replica has come or gone.
    pub fn note(&self, range: RangeId) {
        self.changed.lock().push(range);
    }

    pub fn lines(&self, find: impl Fn(RangeId) -> Option<Arc<Replica>>) -> MutexGuard<'_, BTreeMap<RangeId, Line>> {
        let mut lines = self.lines.lock();
        let changed = std::mem::take(&mut *self.changed.lock());
        for range in changed {
            let Some(replica) = find(range) else {
                lines.remove(&range);
                continue;
            };
            // Before it is read: what changes meanwhile is told again.
            replica.notice.is_given.swap(false, Ordering::AcqRel);
            lines.insert(range, Line { mark: replica.status_mark(), has_defect: replica.defect().is_some() });
        }
        lines
    }
}
