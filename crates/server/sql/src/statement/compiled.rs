//! Compiled statements: the plans that a session runs repeatedly, each with its open operators and their context.
//!
//! The session counts the changes of its [`Conditions`]. While that counter, the *epoch*, stays the same, a statement has the plan
//! of its last execution, whose privileges and result columns have been checked. Only the plan's statistics can still expire.
//! After a change of the role or of a setting the plan is looked up again, and keeps its operators if it is the same.

use std::ops::{Deref, DerefMut};
use std::sync::{Arc, Weak};

use catalog::Catalog;
use env::FastPathChoice;
use env::sync::Mutex;
use executor::{Batch, BoxOperator, Context, Demand, OnNewer, PlanRef, Scope};
use foldhash::fast::FixedState;
use gateway::SessionState;
use hashbrown::HashMap;
use sqlstate::SqlResult;
use types::Datum;

use super::{Planned, Prepared};

/// A session forgets its compiled statements when their plans together exceed this size. Operators are taken to be as large as
/// their plan, and no smaller than the minimum.
const BYTES_MAX: usize = 2 << 20;
const PLAN_BYTES_MIN: usize = 4 << 10;

/// A [`Link`] keeps two allocations from being freed.
const LINK_BYTES: usize = size_of::<Prepared>() + size_of::<Planned>();

/// The choices with which the operators of a plan are opened.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Opening {
    pub on_newer: OnNewer,
    /// The consumer may stop early.
    pub is_demanded: bool,
}

pub(super) struct Compiled {
    pub planned: Arc<Planned>,
    may_reset: bool,
    /// `None` while they run. A recursive routine opens more.
    idle: Mutex<Option<Box<Tree>>>,
}

/// Open operators with their context.
pub(super) struct Tree {
    pub root: BoxOperator,
    pub ctx: Context,
    /// Limits the rows that are produced ahead of the consumer.
    demand: Demand,
    /// The number of rows that the consumer takes before it may change settings.
    unchanged_for: Demand,
    /// The most that `unchanged_for` may be.
    pub unchanged_max: usize,
    /// See [`Execution::detach`](super::Execution::detach).
    pub is_detached: bool,
    opening: Opening,
    /// Set while it runs, if it may be used again.
    owner: Option<Arc<Compiled>>,
}

/// The operators of a running statement. Dropping this returns them to their session, unless they have failed.
pub(super) struct Operators(Option<Box<Tree>>);

#[derive(Default)]
pub(super) struct CompiledStatements(Mutex<Table>);

/// The maps are by address. Each entry keeps the allocation of its key.
#[derive(Default)]
struct Table {
    epoch: u64,
    conditions: Option<Conditions>,
    /// Keeps the address in `conditions` from being used again.
    _catalog: Weak<Catalog>,
    by_plan: HashMap<usize, Arc<Compiled>, FixedState>,
    by_statement: HashMap<usize, Link, FixedState>,
    bytes: usize,
}

/// The generic plan of a statement in one epoch.
struct Link {
    epoch: u64,
    compiled: Arc<Compiled>,
    /// The plan with whose parameter types and result columns it agrees.
    described: Option<Weak<Planned>>,
    _prepared: Weak<Prepared>,
}

/// A statement, with the plan that its client was told.
#[derive(Clone, Copy)]
pub(super) struct StatementKey<'a> {
    pub prepared: &'a Arc<Prepared>,
    pub described: Option<&'a Arc<Planned>>,
}

/// All that decides the plan of a statement, besides the statistics of the node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Conditions {
    of_operators: OperatorConditions,
    settings_generation: u64,
    own_statistics: u64,
}

/// All that operators may depend on besides their plan.
#[derive(Clone, Copy, PartialEq, Eq)]
struct OperatorConditions {
    catalog: usize,
    is_replica: bool,
    fast_paths: FastPathChoice,
}

impl Operators {
    /// Opens the operators of a plan. They must not be [kept](Tree::keep_for) if `scope` has a profile or transition tables.
    pub fn open(planned: &Arc<Planned>, opening: Opening, scope: Scope, ctx: Context) -> SqlResult<Operators> {
        let demand_if = |is_limited: bool| if is_limited { Demand::adjustable() } else { Demand::default() };
        let demand = demand_if(opening.is_demanded);
        let unchanged_for = demand_if(opening.is_demanded && !planned.writes && planned.setting_use.reads());
        let scope = scope
            .with_on_newer(opening.on_newer)
            .running_statements(planned.calls_volatile_routine)
            .using_settings(planned.setting_use, unchanged_for.clone());
        let root = executor::open_for(&PlanRef::within(planned.clone(), |planned| &planned.plan), &scope, &demand)?;
        let (unchanged_max, is_detached, owner) = (usize::MAX, false, None);
        let tree = Tree { root, ctx, demand, unchanged_for, unchanged_max, is_detached, opening, owner };
        Ok(Operators(Some(Box::new(tree))))
    }
}

impl Deref for Operators {
    type Target = Tree;

    fn deref(&self) -> &Tree {
        self.0.as_ref().expect("it is only taken on drop")
    }
}

impl DerefMut for Operators {
    fn deref_mut(&mut self) -> &mut Tree {
        self.0.as_mut().expect("it is only taken on drop")
    }
}

impl Drop for Operators {
    fn drop(&mut self) {
        if let Some(mut tree) = self.0.take()
            && let Some(owner) = tree.owner.take()
            && tree.root.reset()
            && tree.ctx.suspend()
        {
            tree.demand.set(usize::MAX);
            tree.unchanged_for.set(usize::MAX);
            tree.unchanged_max = usize::MAX;
            let _dropped_without_the_lock = owner.idle.lock().replace(tree);
        }
    }
}

impl Tree {
    /// Prepares the operators to compute `wanted` rows under the session's present settings.
    pub fn request(&self, wanted: usize) -> SqlResult<()> {
        self.demand.set(wanted);
        if self.unchanged_for.is_always_all() {
            return Ok(());
        }
        self.unchanged_for.set(wanted.min(self.unchanged_max));
        self.ctx.session()?.adopt_settings()
    }

    /// The operators are not reused if this fails or is abandoned.
    pub async fn next(&mut self) -> SqlResult<Option<Batch>> {
        let owner = self.owner.take();
        let batch = self.root.next(&self.ctx).await?;
        self.owner = owner;
        Ok(batch)
    }

    /// Makes it return to `owner` after the run.
    pub fn keep_for(&mut self, owner: Arc<Compiled>) {
        self.owner = owner.may_reset.then_some(owner);
    }

    pub fn forgo_reuse(&mut self) {
        self.owner = None;
    }
}

impl Compiled {
    /// The empty vector in which the last run has had its parameter slots.
    pub fn take_slots(&self) -> Vec<Datum> {
        self.idle.lock().as_mut().map(|tree| std::mem::take(&mut tree.ctx.params)).unwrap_or_default()
    }

    /// Takes the operators that the last run has left, if they suit this one. Their context is suspended.
    pub fn take_operators(&self, catalog: &Arc<Catalog>, opening: Opening) -> Option<Operators> {
        let tree = self.idle.lock().take()?;
        (tree.opening == opening && Arc::ptr_eq(&tree.ctx.shared.catalog, catalog)).then(|| Operators(Some(tree)))
    }
}

impl CompiledStatements {
    /// The statement's generic plan, if it is [linked](CompiledStatements::link) and still valid. Otherwise the present epoch.
    pub fn find(
        &self,
        conditions: Conditions,
        catalog: &Arc<Catalog>,
        key: StatementKey<'_>,
    ) -> Result<Arc<Compiled>, u64> {
        let table = &mut *self.0.lock();
        table.follow(conditions, catalog);
        let is_valid = |link: &&Link| {
            link.epoch == table.epoch
                && link.described.as_ref().map(Weak::as_ptr) == key.described.map(Arc::as_ptr)
                && link.compiled.planned.statistics.is_current()
        };
        let link = table.by_statement.get(&address(key.prepared)).filter(is_valid);
        link.map(|link| link.compiled.clone()).ok_or(table.epoch)
    }

    /// Notes the plan that was found and checked for a statement in `epoch`, if that plan is compiled.
    pub fn link(&self, epoch: u64, key: StatementKey<'_>, planned: &Arc<Planned>) -> Option<Arc<Compiled>> {
        let table = &mut *self.0.lock();
        let compiled = table.by_plan.get(&address(planned)).filter(|_| epoch == table.epoch)?.clone();
        if !table.by_statement.contains_key(&address(key.prepared)) && !table.charge(LINK_BYTES) {
            return None;
        }
        let (described, _prepared) = (key.described.map(Arc::downgrade), Arc::downgrade(key.prepared));
        table
            .by_statement
            .insert(address(key.prepared), Link { epoch, compiled: compiled.clone(), described, _prepared });
        Some(compiled)
    }

    /// Finds or makes the compiled form of a plan. `None` for a large one.
    pub fn compile(
        &self,
        conditions: Conditions,
        catalog: &Arc<Catalog>,
        planned: &Arc<Planned>,
    ) -> Option<Arc<Compiled>> {
        let bytes = Some(planned.bytes.max(PLAN_BYTES_MIN)).filter(|bytes| *bytes <= BYTES_MAX / 8)?;
        let table = &mut *self.0.lock();
        table.follow(conditions, catalog);
        if let Some(known) = table.by_plan.get(&address(planned)) {
            return Some(known.clone());
        }
        let may_reset = executor::may_reset(&planned.plan);
        let compiled = Arc::new(Compiled { planned: planned.clone(), may_reset, idle: Mutex::default() });
        if table.charge(bytes) {
            table.by_plan.insert(address(planned), compiled.clone());
        }
        Some(compiled)
    }

    pub fn clear(&self) {
        self.0.lock().clear();
    }
}

impl Table {
    /// Begins a new epoch if the conditions have changed.
    fn follow(&mut self, now: Conditions, catalog: &Arc<Catalog>) {
        if self.conditions == Some(now) {
            return;
        }
        if self.conditions.is_some_and(|before| before.of_operators != now.of_operators) {
            self.clear();
        }
        (self.epoch, self.conditions, self._catalog) = (self.epoch + 1, Some(now), Arc::downgrade(catalog));
    }

    /// Empties a table that has no space for so many bytes, and returns false.
    fn charge(&mut self, bytes: usize) -> bool {
        self.bytes += bytes;
        let fits = self.bytes <= BYTES_MAX;
        if !fits {
            self.clear();
        }
        fits
    }

    fn clear(&mut self) {
        *self = Table { epoch: self.epoch + 1, ..Table::default() };
    }
}

impl Conditions {
    pub fn of(state: &SessionState, catalog: &Arc<Catalog>, own_statistics: u64) -> Conditions {
        let (settings_generation, is_replica) = state.settings(|it| (it.generation(), it.active().is_replica));
        Conditions {
            of_operators: OperatorConditions {
                catalog: address(catalog),
                is_replica,
                fast_paths: state.fast_paths.choice(),
            },
            settings_generation,
            own_statistics,
        }
    }
}

fn address<T>(shared: &Arc<T>) -> usize {
    Arc::as_ptr(shared).addr()
}
