//! Finds or makes the plan of a statement under the session's names and settings.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use catalog::{Catalog, FIRST_USER_OID, RelationKind, Table, TableUses};
use env::FastPath;
use functions::PostponedChecks;
use planner::bind;
use planner::optimise::Hints;
use sqlstate::{SqlError, SqlResult};
use statement_cache::{Literals, Optimiser, PlanSettings, Planned, Prepared};
use types::{Datum, EvalContext};

use super::StatementContext;
use super::compiled::{Compiled, StatementKey};
use super::parameters::{BoundParameters, ParameterInput};

/// A statement with the values of its parameters.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub prepared: &'a Arc<Prepared>,
    pub params: &'a [Datum],
    /// See [`BoundParameters::input`].
    pub input: Option<&'a ParameterInput>,
    /// The plan that Parse made. `params` have its types, and the client may have been told its result columns.
    pub described: Option<&'a Arc<Planned>>,
    /// Set if `prepared` is a template, which differs from the client's text in its literals.
    pub literals: Option<&'a Literals<'a>>,
}

/// A plan with a value for each of its parameter slots.
pub struct Invocation {
    pub planned: Arc<Planned>,
    pub slots: Vec<Datum>,
    /// The checks of domains that the parameters have yet to pass.
    pub checks: PostponedChecks,
    /// Set only if the plan is known to have the parameter types and the result columns that the client was told.
    pub(super) compiled: Option<Arc<Compiled>>,
}

impl<'a> Request<'a> {
    pub fn new(prepared: &'a Arc<Prepared>, params: &'a [Datum]) -> Request<'a> {
        Request { prepared, params, input: None, described: None, literals: None }
    }

    pub fn bound(
        prepared: &'a Arc<Prepared>,
        params: &'a BoundParameters,
        described: Option<&'a Arc<Planned>>,
    ) -> Request<'a> {
        Request { prepared, params: &params.values, input: params.input.as_deref(), described, literals: None }
    }

    /// The input of the parameters, if a statement under `catalog` has to read it again.
    pub fn outdated_input(&self, catalog: &Arc<Catalog>) -> Option<&'a ParameterInput> {
        self.input.filter(|input| !input.is_current(catalog))
    }

    pub fn plan(&self, cx: &StatementContext, catalog: &Arc<Catalog>) -> SqlResult<Invocation> {
        if let Some(literals) = self.literals {
            return plan_with_literals(cx, self.prepared, literals, catalog);
        }
        let generic = self.generic(cx, catalog, || plan(cx, self.prepared, catalog));
        // After a schema change the binder may infer other types than those that the values have.
        if let Some(described) = self.described.filter(|described| !described.params.is_empty())
            && !generic.as_ref().is_ok_and(|it| it.compiled.is_some() || it.planned.params == described.params)
        {
            let prepared = self.prepared.declaring(&described.params);
            return self.invoke(cx, &prepared, catalog, Invocation::unfilled(plan(cx, &prepared, catalog)?, None));
        }
        self.invoke(cx, self.prepared, catalog, generic?)
    }

    /// The generic plan: that of the session's compiled statement, or else the result of `look_up`. The slots are not filled.
    fn generic(
        &self,
        cx: &StatementContext,
        catalog: &Arc<Catalog>,
        look_up: impl FnOnce() -> SqlResult<Arc<Planned>>,
    ) -> SqlResult<Invocation> {
        let key = StatementKey { prepared: self.prepared, described: self.described };
        let epoch = match cx.session.compiled.find(cx.session.conditions(catalog), catalog, key) {
            Ok(compiled) => {
                cx.fast_paths().count(FastPath::PlanCache);
                note_use(cx, &compiled.planned);
                return Ok(Invocation::unfilled(compiled.planned.clone(), Some(compiled)));
            }
            Err(epoch) => epoch,
        };
        let planned = look_up()?;
        let is_as_described = self.described.is_none_or(|described| described.params == planned.params)
            && self.check_result_type(&planned).is_ok();
        let compiled = if is_as_described { cx.session.compiled.link(epoch, key, &planned) } else { None };
        Ok(Invocation::unfilled(planned, compiled))
    }

    fn invoke(
        &self,
        cx: &StatementContext,
        prepared: &Prepared,
        catalog: &Arc<Catalog>,
        mut generic: Invocation,
    ) -> SqlResult<Invocation> {
        let Some(input) = self.outdated_input(catalog) else {
            generic.fill(self.params);
            return specialise(cx, prepared, catalog, generic);
        };
        let (params, checks) = input.read(&cx.session, catalog)?;
        generic.fill(&params);
        Ok(Invocation { checks, ..specialise(cx, prepared, catalog, generic)? })
    }

    /// Fails if the result columns are no longer those that the client was told.
    pub fn check_result_type(&self, planned: &Planned) -> SqlResult<()> {
        let Some(described) = self.described.filter(|described| !std::ptr::eq(Arc::as_ptr(described), planned)) else {
            return Ok(());
        };
        let (told, actual) = (described.fields().unwrap_or_default(), planned.fields().unwrap_or_default());
        if !told.iter().map(|field| (&field.name, field.ty)).eq(actual.iter().map(|field| (&field.name, field.ty))) {
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cached plan must not change result type"));
        }
        Ok(())
    }
}

impl Invocation {
    fn new(planned: Arc<Planned>, params: &[Datum]) -> Invocation {
        let mut invocation = Invocation::unfilled(planned, None);
        invocation.fill(params);
        invocation
    }

    fn unfilled(planned: Arc<Planned>, compiled: Option<Arc<Compiled>>) -> Invocation {
        Invocation { planned, slots: Vec::new(), checks: PostponedChecks::default(), compiled }
    }

    fn fill(&mut self, params: &[Datum]) {
        let count = self.planned.slots.max(params.len());
        if let Some(compiled) = self.compiled.as_ref().filter(|_| count > 0) {
            self.slots = compiled.take_slots();
        }
        self.slots.reserve_exact(count);
        self.slots.extend_from_slice(params);
        self.slots.resize_with(count, || Datum::Null);
    }
}

/// Uses the template's plan if it serves these literals. Otherwise, and for every error, the client's own text is planned.
fn plan_with_literals(
    cx: &StatementContext,
    template: &Arc<Prepared>,
    literals: &Literals<'_>,
    catalog: &Arc<Catalog>,
) -> SqlResult<Invocation> {
    let cache = &cx.server().statements;
    let lifted = || {
        let (mut prepared, mut invocation) = plan_template(cx, template, literals, catalog)?;
        if !invocation.planned.lifting.has_constants_of(&prepared, literals) {
            let variant = cache.variant(&invocation.planned.lifting, literals, cx.fast_paths())?;
            (prepared, invocation) = plan_template(cx, &variant, literals, catalog)
                .filter(|(origin, generic)| generic.planned.lifting.has_constants_of(origin, literals))?;
        }
        invocation.fill(&[]);
        invocation.planned.lifting.fill(literals, &cx.eval_scope().eval(), &mut invocation.slots)?;
        specialise(cx, &prepared, catalog, invocation).ok()
    };
    match lifted().inspect(|_| cx.fast_paths().count(FastPath::LiteralLifting)) {
        Some(invocation) => Ok(invocation),
        None => {
            let prepared = cache.prepare(literals.text(), &[], cx.fast_paths())?;
            with_partitions(cx, &prepared, catalog, Invocation::new(plan(cx, &prepared, catalog)?, &[]))
        }
    }
}

/// The generic plan of a template, with the statement that it was made from. A missing one is made from the client's text.
fn plan_template(
    cx: &StatementContext,
    template: &Arc<Prepared>,
    literals: &Literals<'_>,
    catalog: &Arc<Catalog>,
) -> Option<(Arc<Prepared>, Invocation)> {
    let make = |settings| {
        let origin = literals.template()?;
        let planned = make_plan(cx, &origin, catalog, settings, None)?;
        planned.lifting.origin.get_or_init(|| origin);
        Ok(planned)
    };
    let generic = Request::new(template, &[]).generic(cx, catalog, || kept_plan(cx, template, catalog, make)).ok()?;
    let origin = generic.planned.lifting.origin.get()?.clone();
    Some((origin, generic))
}

/// Replaces a generic plan by its variant for the values of the parameters, if it has variants.
#[inline]
fn specialise(
    cx: &StatementContext,
    prepared: &Prepared,
    catalog: &Arc<Catalog>,
    generic: Invocation,
) -> SqlResult<Invocation> {
    if generic.planned.statistics.has_variants() { variant_of(cx, prepared, catalog, generic) } else { Ok(generic) }
}

fn variant_of(
    cx: &StatementContext,
    prepared: &Prepared,
    catalog: &Arc<Catalog>,
    generic: Invocation,
) -> SqlResult<Invocation> {
    let generic = with_tests_settled(cx, prepared, catalog, generic)?;
    let generic = with_partitions(cx, prepared, catalog, generic)?;
    let statistics = &generic.planned.statistics;
    // The parameters of WHERE CURRENT OF are filled later.
    if !statistics.depends_on_parameters() || statistics.must_load() || !generic.planned.current_of.is_empty() {
        return Ok(generic);
    }
    let make = || make_plan(cx, prepared, catalog, plan_settings(cx), Some(&generic.slots));
    let planned = statistics.variant(&cx.eval_scope().eval().with_params(&generic.slots), make)?;
    Ok(planned.map(|planned| Invocation::new(planned, &generic.slots)).unwrap_or(generic))
}

/// Replaces a generic plan by one that is simplified by the outcomes of its tests of parameters.
fn with_tests_settled(
    cx: &StatementContext,
    prepared: &Prepared,
    catalog: &Arc<Catalog>,
    generic: Invocation,
) -> SqlResult<Invocation> {
    let statistics = &generic.planned.statistics;
    if statistics.parameter_tests.is_empty() {
        return Ok(generic);
    }
    let settings = plan_settings(cx);
    let outcomes = statistics.parameter_tests.outcomes(&cx.eval_scope().eval().with_params(&generic.slots));
    let make = || make_plan(cx, prepared, catalog, settings.clone(), Some(&generic.slots));
    let planned = statistics.plans_by_outcomes.plan_for(outcomes, catalog, &settings, make)?;
    note_use(cx, &planned);
    Ok(Invocation::new(planned, &generic.slots))
}

/// Replaces a generic plan by one that has the partitions which this execution reads.
fn with_partitions(
    cx: &StatementContext,
    prepared: &Prepared,
    catalog: &Arc<Catalog>,
    generic: Invocation,
) -> SqlResult<Invocation> {
    let plans = &generic.planned.statistics.partition_plans;
    if !plans.are_needed() {
        return Ok(generic);
    }
    let settings = plan_settings(cx);
    let make = || make_plan(cx, prepared, catalog, settings.clone(), Some(&generic.slots));
    let planned = plans.plan_for(catalog, &settings, &cx.eval_scope().eval().with_params(&generic.slots), make)?;
    note_use(cx, &planned);
    Ok(Invocation::new(planned, &generic.slots))
}

/// The generic plan of a query or of a statement that changes rows. It may lack partitions, so it only describes the
/// statement: [`Request::plan`] returns the plan to run.
pub fn plan(cx: &StatementContext, prepared: &Prepared, catalog: &Arc<Catalog>) -> SqlResult<Arc<Planned>> {
    kept_plan(cx, prepared, catalog, |settings| make_plan(cx, prepared, catalog, settings, None))
}

/// The generic plan that `prepared` has for this catalog and these settings. Otherwise it gets one from `make`.
fn kept_plan(
    cx: &StatementContext,
    prepared: &Prepared,
    catalog: &Catalog,
    make: impl FnOnce(Arc<PlanSettings>) -> SqlResult<Arc<Planned>>,
) -> SqlResult<Arc<Planned>> {
    let settings = plan_settings(cx);
    prepared.check_analysis(catalog, &settings);
    let planned = match prepared.plan_for(catalog, &settings) {
        Some(planned) if cx.fast_paths().take(FastPath::PlanCache) => planned,
        _ if !cx.fast_paths().is_enabled(FastPath::PlanCache) => make(settings)?,
        _ => make(settings).inspect(|planned| cx.server().statements.keep_plan(prepared, planned))?,
    };
    prepared.note_analysis(&planned);
    note_use(cx, &planned);
    Ok(planned)
}

fn note_use(cx: &StatementContext, planned: &Planned) {
    if planned.statistics.note_use() {
        cx.server().statistics.schedule_refresh();
    }
}

/// `params` guide the estimates, settle the tests of parameters, and select partitions.
fn make_plan(
    cx: &StatementContext,
    prepared: &Prepared,
    catalog: &Arc<Catalog>,
    settings: Arc<PlanSettings>,
    params: Option<&[Datum]>,
) -> SqlResult<Arc<Planned>> {
    if interrupt::is_memory_scarce() {
        cx.server().statements.clear();
    }
    let cancellation = &|| cx.state().cancel.check();
    let (planned, bytes) = interrupt::measure(|| {
        interrupt::scope(cancellation, || bind_and_optimise(cx, prepared, catalog, settings, params))
    });
    let mut planned = planned?;
    planned.bytes = bytes;
    if prepared.is_of_routine() {
        // As in `Prepared::bytes_with`, the syntax tree is taken to be as large as the plan.
        cx.charge_routine_caches(2 * bytes);
    }
    Ok(Arc::new(planned))
}

fn bind_and_optimise(
    cx: &StatementContext,
    prepared: &Prepared,
    catalog: &Arc<Catalog>,
    settings: Arc<PlanSettings>,
    params: Option<&[Datum]>,
) -> SqlResult<Planned> {
    let Some(statement) = &prepared.statement else {
        return Err(SqlError::new(sqlstate::INTERNAL_ERROR, "an empty statement has no plan"));
    };
    let catalog = &catalog.recording();
    let path = cx.search_path(catalog);
    let cancellation = &|| cx.state().cancel.check();
    let (scope, literal_settings) = (cx.eval_scope(), prepared.literal_settings(&settings));
    let environment =
        prepared.environment(catalog, &path).with_cancellation(cancellation).with_row_security(settings.row_security);
    let environment = if cx.is_nested() { environment } else { environment.allow_system_time() };
    let environment = match &literal_settings {
        Some(fixed) => {
            environment.fix_literals_in(EvalContext { settings: &fixed.eval, ..scope.eval() }, fixed.array_nulls)
        }
        None => environment,
    };
    let mut bound = bind::bind(statement, environment.match_indexes_in(scope.eval()))?;
    if settings.restricts_views {
        refuse_user_views(&bound.tables)?;
    }
    let denial = catalog.authorize(&path, &bound.privileges).err();
    let hints = Hints {
        eval: scope.eval().with_params(params.unwrap_or_default()),
        avoids_seq_scans: settings.avoids_seq_scans,
        avoids_vector_indexes: settings.avoids_vector_indexes,
        is_cursor: prepared.is_cursor,
        random_costs: settings.random_costs,
    };
    let own_statistics = cx.session.own_statistics();
    let optimiser = Optimiser {
        catalog,
        statistics: &cx.server().statistics.cache,
        own_statistics: &|table: &Table| own_statistics.find(table),
        hints,
        has_values: params.is_some(),
        has_varying_parameters: prepared.has_varying_parameters,
        is_enabled: settings.optimizer,
        fast_paths: cx.fast_paths(),
        cancellation,
    };
    let statistics = optimiser.run(&mut bound)?;
    let planned =
        Planned::new(prepared, bound, catalog, settings, statistics, denial, session_functions::need_of_builtin);
    // A proxy would read the text under the present settings.
    planned.needs_client.fetch_or(literal_settings.is_some(), Ordering::Relaxed);
    Ok(planned)
}

/// Enforces `restrict_nonsystem_relation_kind`. With it `pg_dump` avoids running a view that has replaced a table.
pub fn refuse_user_views(tables: &TableUses) -> SqlResult<()> {
    let is_user_view = |table: &Table| table.oid.0 >= FIRST_USER_OID && matches!(table.kind, RelationKind::View { .. });
    let Some((view, _)) = tables.iter().find(|(table, _)| is_user_view(table)) else { return Ok(()) };
    let message = format!("access to non-system view \"{}\" is restricted", view.name);
    Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message))
}

/// The [`Prepared::literal_settings`] of a statement that is bound as a part of another one.
pub fn literal_settings(cx: &StatementContext, prepared: &Prepared, catalog: &Catalog) -> Option<Arc<PlanSettings>> {
    let settings = plan_settings(cx);
    prepared.check_analysis(catalog, &settings);
    prepared.literal_settings(&settings)
}

/// The settings that plans depend on. Equal ones are interned, so comparing them is nearly always comparing pointers.
pub(super) fn plan_settings(cx: &StatementContext) -> Arc<PlanSettings> {
    let state = cx.state();
    let generation = state.settings(|settings| settings.generation());
    let own_statistics = cx.session.block(|block| block.statistics.version()).unwrap_or(0);
    let interned = &mut *cx.session.plan_settings.lock();
    if let Some((_, settings)) = interned.as_ref().filter(|(made_at, _)| *made_at == generation)
        && settings.own_statistics == own_statistics
    {
        return settings.clone();
    }
    let active = state.active();
    let settings = PlanSettings {
        database: state.database.oid,
        user: state.role().oid,
        server_version: active.server_version,
        row_security: active.row_security,
        restricts_views: active.restricts_views,
        search_path: active.search_path.clone(),
        eval: active.eval.clone(),
        array_nulls: active.array_nulls,
        avoids_seq_scans: active.avoids_seq_scans,
        avoids_vector_indexes: active.avoids_vector_indexes,
        random_costs: active.random_costs,
        optimizer: active.optimizer,
        prunes_early: cx.fast_paths().is_enabled(FastPath::EarlyPruning),
        own_statistics,
    };
    let settings = match interned.take() {
        Some((_, known)) if *known == settings => known,
        _ => Arc::new(settings),
    };
    *interned = Some((generation, settings.clone()));
    settings
}
