//! Compiled statements: the open operators of plans, which a session keeps for their next execution.
//!
//! A plan is specific to a role and to the settings that planning reads. Its operators also depend on the session's
//! [`Conditions`]. The session counts the changes of those, and operators stay valid for as long as that counter, the *epoch*,
//! has the value under which they were opened.

use std::ops::{Deref, DerefMut};
use std::sync::{Arc, Weak};

use catalog::Catalog;
use env::sync::Mutex;
use env::{Budget, FastPath, FastPathMode};
use executor::{Batch, BoxOperator, Context, Demand, OnNewer, Pace, PlanRef, Scope};
use foldhash::fast::FixedState;
use gateway::{Server, SessionState};
use hashbrown::HashMap;
use settings::Active;
use sqlstate::SqlResult;

use super::Planned;

/// A session forgets its compiled statements when their plans together exceed this size. Operators are taken to be as large as
/// their plan, and no smaller than the minimum.
const BYTES_MAX: usize = 2 << 20;
const STATEMENT_BYTES_MIN: usize = 4 << 10;

/// The choices with which the operators of a plan are opened.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Opening {
    pub on_newer: OnNewer,
    /// The consumer may stop early.
    pub is_demanded: bool,
}

pub(super) struct Compiled {
    pub root: BoxOperator,
    /// Limits the rows that are produced ahead of the consumer.
    pub demand: Demand,
    /// The number of rows that the consumer takes before it may change settings.
    pub unchanged_for: Demand,
    pub resources: Resources,
    planned: Arc<Planned>,
    opening: Opening,
}

/// What a top-level statement has for itself. Nested ones use those of their caller.
#[derive(Default)]
pub(super) struct Resources {
    memory: Option<Budget>,
    pace: Option<Arc<Pace>>,
}

/// The operators of a running statement. Dropping this returns them to their session, unless they have failed.
pub(super) struct Operators {
    /// `None` only while it is dropped.
    compiled: Option<Box<Compiled>>,
    /// With the epoch of the operators.
    owner: Option<(Arc<CompiledStatements>, u64)>,
}

#[derive(Default)]
pub(super) struct CompiledStatements(Mutex<Table>);

#[derive(Default)]
struct Table {
    epoch: u64,
    conditions: Option<Conditions>,
    /// By the address of the plan, which the entry keeps alive.
    idle: HashMap<(usize, Opening), Box<Compiled>, FixedState>,
    bytes: usize,
}

/// What operators may depend on besides their plan.
struct Conditions {
    catalog: Weak<Catalog>,
    is_replica: bool,
    fast_paths: FastPathMode,
}

impl Operators {
    /// Operators that are not kept, so their scope may hold a profile or transition tables.
    pub fn for_one_run(planned: &Arc<Planned>, opening: Opening, scope: Scope) -> SqlResult<Operators> {
        Ok(Operators { compiled: Some(Compiled::open(planned, opening, scope)?), owner: None })
    }

    /// The operators are not reused if this fails or is abandoned.
    pub async fn next(&mut self, ctx: &Context) -> SqlResult<Option<Batch>> {
        let owner = self.owner.take();
        let batch = self.root.next(ctx).await?;
        self.owner = owner;
        Ok(batch)
    }

    pub fn forgo_reuse(&mut self) {
        self.owner = None;
    }
}

impl Deref for Operators {
    type Target = Compiled;

    fn deref(&self) -> &Compiled {
        self.compiled.as_ref().expect("it is only taken on drop")
    }
}

impl DerefMut for Operators {
    fn deref_mut(&mut self) -> &mut Compiled {
        self.compiled.as_mut().expect("it is only taken on drop")
    }
}

impl Drop for Operators {
    fn drop(&mut self) {
        if let (Some((owner, epoch)), Some(mut compiled)) = (self.owner.take(), self.compiled.take())
            && compiled.root.reset()
        {
            compiled.demand.set(usize::MAX);
            compiled.unchanged_for.set(usize::MAX);
            owner.keep(epoch, compiled);
        }
    }
}

impl Compiled {
    fn open(planned: &Arc<Planned>, opening: Opening, scope: Scope) -> SqlResult<Box<Compiled>> {
        let demand_if = |is_limited: bool| if is_limited { Demand::adjustable() } else { Demand::default() };
        let demand = demand_if(opening.is_demanded);
        let unchanged_for = demand_if(opening.is_demanded && !planned.writes && planned.setting_use.reads());
        let scope = scope
            .with_on_newer(opening.on_newer)
            .running_statements(planned.calls_volatile_routine)
            .using_settings(planned.setting_use, unchanged_for.clone());
        let root = executor::open_for(&PlanRef::within(planned.clone(), |planned| &planned.plan), &scope, &demand)?;
        let (planned, resources) = (planned.clone(), Resources::default());
        Ok(Box::new(Compiled { root, demand, unchanged_for, resources, planned, opening }))
    }

    fn bytes(&self) -> usize {
        self.planned.bytes.max(STATEMENT_BYTES_MIN)
    }
}

impl Resources {
    /// An unused memory budget. That of a resource group is made each time, because the group may have changed.
    pub fn budget(&mut self, server: &Server, settings: &Active) -> Budget {
        if settings.resource_group.is_some() {
            return server.statement_budget(settings);
        }
        self.memory.take_if(|kept| kept.used_bytes() > 0 || kept.limit_bytes() != settings.statement_memory);
        self.memory.get_or_insert_with(|| server.statement_budget(settings)).clone()
    }

    pub fn pace(&mut self) -> Arc<Pace> {
        match self.pace.as_mut().and_then(Arc::get_mut) {
            Some(pace) => *pace = Pace::default(),
            None => self.pace = None,
        }
        self.pace.get_or_insert_default().clone()
    }
}

impl CompiledStatements {
    /// Takes the operators that the plan's last execution has left, or else opens them.
    pub fn open(
        self: &Arc<Self>,
        state: &SessionState,
        catalog: &Arc<Catalog>,
        planned: &Arc<Planned>,
        opening: Opening,
    ) -> SqlResult<Operators> {
        if !state.fast_paths.allow(FastPath::CompiledStatement, planned.count_run()) {
            return Operators::for_one_run(planned, opening, Scope::default());
        }
        let (epoch, kept) = self.take(state, catalog, key(planned, opening));
        let (is_reusable, compiled) = match kept.inspect(|_| state.fast_paths.count(FastPath::CompiledStatement)) {
            Some(compiled) => (true, compiled),
            None => (executor::may_reset(&planned.plan), Compiled::open(planned, opening, Scope::default())?),
        };
        Ok(Operators { compiled: Some(compiled), owner: is_reusable.then(|| (self.clone(), epoch)) })
    }

    /// Returns the present epoch too.
    fn take(
        &self,
        state: &SessionState,
        catalog: &Arc<Catalog>,
        key: (usize, Opening),
    ) -> (u64, Option<Box<Compiled>>) {
        let (is_replica, fast_paths) = (state.settings(|it| it.active().is_replica), state.fast_paths.mode());
        let hold = |known: &Conditions| {
            std::ptr::eq(known.catalog.as_ptr(), Arc::as_ptr(catalog))
                && (known.is_replica, known.fast_paths) == (is_replica, fast_paths)
        };
        let table = &mut *self.0.lock();
        if !table.conditions.as_ref().is_some_and(hold) {
            let conditions = Some(Conditions { catalog: Arc::downgrade(catalog), is_replica, fast_paths });
            *table = Table { epoch: table.epoch + 1, conditions, ..Table::default() };
        }
        (table.epoch, table.idle.remove(&key).inspect(|compiled| table.bytes -= compiled.bytes()))
    }

    fn keep(&self, epoch: u64, compiled: Box<Compiled>) {
        let (table, bytes) = (&mut *self.0.lock(), compiled.bytes());
        if epoch != table.epoch || bytes > BYTES_MAX / 8 {
            return;
        }
        if table.bytes + bytes > BYTES_MAX {
            table.idle.clear();
            table.bytes = 0;
        }
        // A recursive routine has several runs of one plan.
        if table.idle.insert(key(&compiled.planned, compiled.opening), compiled).is_none() {
            table.bytes += bytes;
        }
    }

    pub fn clear(&self) {
        let table = &mut *self.0.lock();
        *table = Table { epoch: table.epoch + 1, ..Table::default() };
    }
}

fn key(planned: &Arc<Planned>, opening: Opening) -> (usize, Opening) {
    (Arc::as_ptr(planned).addr(), opening)
}
