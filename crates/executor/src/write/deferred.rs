//! Checks of foreign keys that wait for COMMIT, or for SET CONSTRAINTS … IMMEDIATE.
//!
//! What waits is where to look, not what was seen there: the keys of child rows that were written, and the values that parent
//! rows no longer have. A row that has changed again by then is judged as it is then, and one that is gone is not.
//!
//! A savepoint shares the list as it stands, and what is shared is not added to: going back to it is putting it in place again,
//! together with checks that have been made since.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::Reservation;
use expr::{Oid, Row};
use keyspace::Key;
use parking_lot::Mutex;

use super::foreign_key::ForeignKey;
use super::{action, referential};
use crate::{Context, row_bytes};
use catalog::SqlResult;
use catalog::{ForeignKeyDescriptor, Table};

/// Of one transaction.
#[derive(Default)]
pub struct DeferredChecks(Mutex<AtSavepoint>);

/// What waits, and what is to wait.
#[derive(Clone, Default)]
pub struct AtSavepoint {
    modes: Modes,
    waiting: Vec<Arc<Waiting>>,
}

/// What SET CONSTRAINTS has said; where it has said nothing, a constraint is as it was declared.
#[derive(Clone, Default)]
struct Modes {
    all: Option<bool>,
    named: BTreeMap<Oid, bool>,
}

/// Rows that one constraint is to be checked for.
struct Waiting {
    constraint: Oid,
    initially_deferred: bool,
    child: Oid,
    /// The table whose rows were changed: the child, or the parent.
    changed: Oid,
    rows: Rows,
    /// How many there were when the statement began.
    settled: usize,
    held: Reservation,
}

pub(super) enum Rows {
    /// Child rows that were written.
    Children(Vec<Key>),
    /// Values that were referred to, maybe, and are gone.
    Parents(Vec<Row>),
}

impl DeferredChecks {
    /// Is a check of this constraint to wait?
    pub(super) fn includes(&self, key: &ForeignKeyDescriptor) -> bool {
        key.deferrable && self.0.lock().modes.is_deferred(key.oid, key.initially_deferred)
    }

    pub(super) fn add(
        &self,
        ctx: &Context,
        child: &Table,
        key: &ForeignKeyDescriptor,
        changed: Oid,
        rows: Rows,
    ) -> SqlResult<()> {
        if rows.len() == 0 {
            return Ok(());
        }
        let mut state = self.0.lock();
        let is_it = |it: &Arc<Waiting>| it.constraint == key.oid && it.rows.is_like(&rows);
        let known = state.waiting.iter_mut().rfind(|it| is_it(it)).and_then(Arc::get_mut);
        if let Some(known) = known {
            known.held.grow(rows.bytes())?;
            known.rows.append(rows);
            return Ok(());
        }
        let mut held = ctx.reservation();
        held.grow(rows.bytes())?;
        state.waiting.push(Arc::new(Waiting {
            constraint: key.oid,
            initially_deferred: key.initially_deferred,
            child: child.oid,
            changed,
            rows,
            settled: 0,
            held,
        }));
        Ok(())
    }

    /// What has been put off so far stays, even if the statement that begins now starts over.
    pub fn begin_statement(&self) {
        for waiting in self.0.lock().waiting.iter_mut().filter_map(Arc::get_mut) {
            waiting.settled = waiting.rows.len();
        }
    }

    /// The running statement starts over.
    pub fn restart_statement(&self) {
        self.0.lock().waiting.retain_mut(|waiting| match Arc::get_mut(waiting) {
            Some(waiting) => {
                waiting.rows.truncate(waiting.settled);
                waiting.settled > 0
            }
            None => true,
        });
    }

    pub fn at_savepoint(&self) -> AtSavepoint {
        self.0.lock().clone()
    }

    pub fn rollback_to(&self, savepoint: AtSavepoint) {
        *self.0.lock() = savepoint;
    }

    /// The transaction starts over: what was said holds, what was done does not.
    pub fn forget(&self) {
        self.0.lock().waiting.clear();
    }

    /// SET CONSTRAINTS; `None` is ALL.
    pub fn set(&self, constraints: Option<Vec<Oid>>, deferred: bool) {
        let modes = &mut self.0.lock().modes;
        match constraints {
            None => *modes = Modes { all: Some(deferred), named: BTreeMap::new() },
            Some(named) => modes.named.extend(named.into_iter().map(|oid| (oid, deferred))),
        }
    }

    /// Does a check of rows of this table wait?
    pub fn concern(&self, table: Oid) -> bool {
        self.0.lock().waiting.iter().any(|waiting| waiting.changed == table)
    }

    /// True if a check of this constraint is pending, so that rows may violate it for now.
    pub fn has_pending(&self, constraint: Oid) -> bool {
        self.0.lock().waiting.iter().any(|waiting| waiting.constraint == constraint)
    }

    /// What is to wait no longer; at the end of the transaction that is everything.
    pub fn take_due(&self, at_end: bool) -> Due {
        let mut state = self.0.lock();
        let AtSavepoint { modes, waiting } = &mut *state;
        let is_due = |it: &mut Arc<Waiting>| at_end || !modes.is_deferred(it.constraint, it.initially_deferred);
        Due(waiting.extract_if(.., is_due).collect())
    }
}

impl Modes {
    fn is_deferred(&self, constraint: Oid, initially: bool) -> bool {
        self.named.get(&constraint).copied().or(self.all).unwrap_or(initially)
    }
}

/// Checks whose time has come.
pub struct Due(Vec<Arc<Waiting>>);

impl Due {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub async fn check(&self, ctx: &Context) -> SqlResult<()> {
        for waiting in &self.0 {
            // The transaction may have dropped the constraint since.
            let Some(child) = ctx.shared.catalog.table(waiting.child) else { continue };
            let Some(key) = child.foreign_keys.iter().find(|key| key.oid == waiting.constraint) else { continue };
            let key = ForeignKey::new(ctx, child, key)?;
            match &waiting.rows {
                Rows::Children(keys) => referential::check_children(ctx, &key, keys).await?,
                Rows::Parents(gone) => action::check_no_action(ctx, &key, gone).await?,
            }
        }
        Ok(())
    }
}

impl Rows {
    fn is_like(&self, other: &Rows) -> bool {
        matches!((self, other), (Rows::Children(_), Rows::Children(_)) | (Rows::Parents(_), Rows::Parents(_)))
    }

    fn len(&self) -> usize {
        match self {
            Rows::Children(keys) => keys.len(),
            Rows::Parents(values) => values.len(),
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Rows::Children(keys) => keys.iter().map(|key| size_of::<Key>() + key.0.len()).sum(),
            Rows::Parents(values) => values.iter().map(row_bytes).sum(),
        }
    }

    fn append(&mut self, other: Rows) {
        match (self, other) {
            (Rows::Children(keys), Rows::Children(more)) => keys.extend(more),
            (Rows::Parents(values), Rows::Parents(more)) => values.extend(more),
            _ => unreachable!("rows are added to those of their kind"),
        }
    }

    fn truncate(&mut self, len: usize) {
        match self {
            Rows::Children(keys) => keys.truncate(len),
            Rows::Parents(values) => values.truncate(len),
        }
    }
}
