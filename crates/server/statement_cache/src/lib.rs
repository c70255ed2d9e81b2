//! Parsed statements with their cached plans, and the node's cache of them.

mod cache;
mod keyed_plans;
mod literals;
mod needs;
mod partition_plans;
mod plan_statistics;
mod plan_table;
mod planned;

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use catalog::{Catalog, SearchPath};
use env::sync::RwLock;
use planner::bind::{Environment, NamedRelation, Variables};
use sqlstate::{SqlError, SqlResult};
use syntax::ParsedStatement;
use syntax::ast::{At, Ddl, Query, Statement, Utility};
use types::{Oid, SqlType};

pub use self::cache::{Lookup, StatementCache};
pub use self::literals::Literals;
use self::literals::TemplateLiteral;
pub use self::needs::{Need, Needs, Shortcut};
pub use self::plan_statistics::{Optimiser, PlanStatistics};
use self::plan_table::{PlanBudget, SharedTable};
pub use self::planned::{PlanSettings, Planned};

/// One parsed statement.
pub struct Prepared {
    /// The whole text, in which error positions count.
    pub source: Arc<str>,
    /// The part of `source` that is this statement, if it is known.
    pub range: Option<Range<usize>>,
    /// `None` for an empty statement.
    pub statement: Option<Statement>,
    /// The declared parameter types; 0 leaves one to inference.
    pub declared: Vec<Oid>,
    /// The first parameter that it names, with its position.
    pub parameter: Option<(u32, At)>,
    /// The bindings of a routine body that was stored bound.
    bindings: Option<Arc<catalog::StoredQuery>>,
    variables: Option<Arc<dyn Variables + Send + Sync>>,
    relations: Vec<NamedRelation>,
    /// Set for a template: a statement that stands for all that differ from it only in their literals.
    literals: Option<Box<[TemplateLiteral]>>,
    /// It is the query of a cursor.
    pub is_cursor: bool,
    /// The parameters change while the plan runs, so they must not select a plan.
    pub has_varying_parameters: bool,
    /// The `queryid` of `pg_stat_statements`, once it has been needed.
    pub query_id: OnceLock<i64>,
    cursor: OnceLock<Arc<Prepared>>,
    /// The last result of [`Prepared::declaring`].
    redeclared: RwLock<Option<Arc<Prepared>>>,
    /// Set by [`Prepared::fixing_literals`]. It holds the first plan since the statement's names have last changed.
    analysis: Option<RwLock<Option<Arc<Planned>>>>,
    /// For CREATE TABLE AS EXECUTE: the [`Prepared::literal_settings`] of the statement that it executes.
    pub query_literal_settings: Option<Arc<PlanSettings>>,
    /// Sessions share statements, and each role, database and search path needs its own plan.
    plans: SharedTable<Arc<PlanSettings>, Planned>,
    /// See [`Prepared::likely_needs`].
    likely_needs: AtomicU8,
    is_likely_small_query: AtomicBool,
}

impl Prepared {
    pub fn new(source: Arc<str>, statement: Statement, declared: Vec<Oid>) -> Prepared {
        Prepared { statement: Some(statement), declared, ..Prepared::empty(source) }
    }

    pub fn parsed(source: Arc<str>, parsed: ParsedStatement, declared: Vec<Oid>) -> Prepared {
        Prepared {
            parameter: parsed.parameter,
            range: Some(parsed.range),
            ..Prepared::new(source, parsed.statement, declared)
        }
    }

    fn empty(source: Arc<str>) -> Prepared {
        Prepared {
            source,
            range: None,
            is_cursor: false,
            has_varying_parameters: false,
            query_id: OnceLock::new(),
            cursor: OnceLock::new(),
            redeclared: RwLock::default(),
            analysis: None,
            query_literal_settings: None,
            statement: None,
            declared: Vec::new(),
            parameter: None,
            bindings: None,
            variables: None,
            relations: Vec::new(),
            literals: None,
            plans: Arc::default(),
            likely_needs: AtomicU8::new(Needs::USUAL.0),
            is_likely_small_query: AtomicBool::new(false),
        }
    }

    /// The statement of a routine body that was stored with its names bound.
    pub fn of_stored(stored: Arc<catalog::StoredQuery>) -> sqlstate::SqlResult<Prepared> {
        let statement = syntax::parse(&stored.text)?.pop().map(|parsed| parsed.statement);
        let empty = Prepared::empty(stored.text.as_str().into());
        Ok(Prepared { statement, bindings: Some(stored), ..empty })
    }

    /// Lets the statement refer to the arguments and variables of a routine.
    pub fn with_variables(self, variables: Arc<dyn Variables + Send + Sync>) -> Prepared {
        Prepared { variables: Some(variables), ..self }
    }

    pub fn with_varying_parameters(self) -> Prepared {
        Prepared { has_varying_parameters: true, ..self }
    }

    /// Lets the statement read a trigger's transition tables.
    pub fn with_relations(self, relations: Vec<NamedRelation>) -> Prepared {
        Prepared { relations, ..self }
    }

    /// A statement within this one, which has the same text, parameters and variables.
    pub fn part(&self, statement: Statement) -> Prepared {
        let (variables, relations) = (self.variables.clone(), self.relations.clone());
        Prepared { variables, relations, ..Prepared::new(self.source.clone(), statement, self.declared.clone()) }
    }

    /// The same statement with these parameter types, which a later catalog or search path then cannot change.
    pub fn declaring(self: &Arc<Self>, types: &[SqlType]) -> Arc<Prepared> {
        let declared: Vec<Oid> = types.iter().map(|ty| ty.oid).collect();
        let Some(statement) = self.statement.as_ref().filter(|_| self.declared != declared) else {
            return self.clone();
        };
        if let Some(copy) = self.redeclared.read().as_ref().filter(|copy| copy.declared == declared) {
            return copy.clone();
        }
        let (range, parameter) = (self.range.clone(), self.parameter);
        let analysis = self.analysis.as_ref().map(|_| RwLock::default());
        let copy = Arc::new(Prepared { declared, range, parameter, analysis, ..self.part(statement.clone()) });
        *self.redeclared.write() = Some(copy.clone());
        copy
    }

    /// A copy for one session, whose date, time and array literals keep the meaning that they have under the settings of `planned`.
    /// As in PostgreSQL, that lasts until the statement is analysed again. A statement without such literals stays shared.
    pub fn fixing_literals(self: Arc<Self>, planned: &Arc<Planned>) -> Arc<Prepared> {
        let needs_copy = planned.has_dependent_literals && self.analysis.is_none();
        let Some(statement) = self.statement.as_ref().filter(|_| needs_copy) else { return self };
        let (range, parameter) = (self.range.clone(), self.parameter);
        let analysis = Some(RwLock::new(Some(planned.clone())));
        let copy = Prepared { range, parameter, analysis, ..self.part(statement.clone()) };
        if let Some(budget) = planned.statistics.budget() {
            copy.keep(planned, budget);
        }
        Arc::new(copy)
    }

    /// The settings under which its literals were fixed, unless those are the `current` ones.
    pub fn literal_settings(&self, current: &PlanSettings) -> Option<Arc<PlanSettings>> {
        let first = self.analysis.as_ref()?.read().clone()?;
        first.other_literal_settings(&current.eval, current.array_nulls).cloned()
    }

    /// Precedes the choice of a plan. Forgets the fixed literals if the statement must be analysed again.
    pub fn check_analysis(&self, catalog: &Catalog, settings: &PlanSettings) {
        let first = self.analysis.as_ref().and_then(|analysis| analysis.read().clone());
        if first.is_some_and(|first| !first.has_same_names(catalog, settings)) {
            self.forget_plans();
        }
    }

    /// Follows the choice of a plan, which fixes the literals if they are not fixed.
    pub fn note_analysis(&self, planned: &Arc<Planned>) {
        if let Some(analysis) = &self.analysis {
            analysis.write().get_or_insert_with(|| planned.clone());
        }
    }

    pub fn query(&self, query: Query) -> Arc<Prepared> {
        Arc::new(self.part(Statement::Query(Box::new(query))))
    }

    /// The same query as a cursor's, whose plan also returns the keys for WHERE CURRENT OF.
    pub fn for_cursor(&self, query: &Query) -> &Arc<Prepared> {
        let statement = || Statement::Query(Box::new(query.clone()));
        self.cursor.get_or_init(|| Arc::new(Prepared { is_cursor: true, ..self.part(statement()) }))
    }

    /// The statement's own text, which may be a part of `source`.
    pub fn text(&self) -> &str {
        self.range.clone().and_then(|range| self.source.get(range)).unwrap_or(&self.source)
    }

    /// An estimate of the memory of the statement and one plan. The syntax tree is taken to be as large as the plan, or
    /// as the text if that is more.
    pub fn bytes_with(&self, planned: Option<&Planned>) -> usize {
        let (text, plan) = (self.text().len(), planned.map_or(0, |planned| planned.bytes));
        size_of::<Prepared>() + text + plan + text.max(plan)
    }

    /// What the statement is bound against.
    pub fn environment<'a>(&'a self, catalog: &'a Catalog, path: &'a SearchPath) -> Environment<'a> {
        let mut environment = Environment::new(catalog, path, &self.source)
            .with_param_types(&self.declared)
            .with_relations(&self.relations);
        if let Some(variables) = &self.variables {
            environment = environment.with_variables(&**variables);
        }
        if let Some(stored) = &self.bindings {
            environment = environment.with_bindings(stored);
        }
        if self.is_cursor {
            environment = environment.for_cursor();
        }
        if self.literals.is_some() { environment.lift_literals() } else { environment }
    }

    /// The plan that [`StatementCache::keep_plan`] has kept for these settings, if it is still valid.
    pub fn plan_for(&self, catalog: &Catalog, settings: &Arc<PlanSettings>) -> Option<Arc<Planned>> {
        self.plans.read().get(settings).filter(|planned| planned.is_current(catalog)).cloned()
    }

    fn keep(&self, planned: &Arc<Planned>, budget: &Arc<PlanBudget>) {
        planned.keep_in(&self.plans, planned.settings().clone(), budget);
        self.likely_needs.store(planned.needs.0, Relaxed);
        self.is_likely_small_query.store(planned.small_query.is_some(), Relaxed);
    }

    pub fn forget_plans(&self) {
        self.likely_needs.store(Needs::USUAL.0, Relaxed);
        *self.plans.write() = Default::default();
        *self.redeclared.write() = None;
        if let Some(analysis) = &self.analysis {
            *analysis.write() = None;
        }
    }

    /// The needs of its newest plan, which the plan under the current catalog very likely shares.
    pub fn likely_needs(&self) -> Needs {
        Needs(self.likely_needs.load(Relaxed))
    }

    /// True if its newest plan has a [`Planned::small_query`].
    pub fn is_likely_small_query(&self) -> bool {
        self.is_likely_small_query.load(Relaxed)
    }

    /// True for a statement in the body of a routine or of a DO block.
    pub fn is_of_routine(&self) -> bool {
        self.variables.is_some()
    }

    /// True for a query or a statement that changes rows.
    pub fn is_planned(&self) -> bool {
        self.statement.as_ref().is_some_and(is_planned)
    }

    /// True for a copy of a database from the past. It may create jobs, and no other job is created until it commits.
    pub fn commits_at_once(&self) -> bool {
        let Some(Statement::Ddl(ddl)) = &self.statement else { return false };
        matches!(&**ddl, Ddl::CreateDatabase(create) if create.system_time.is_some())
    }

    pub fn utility(&self) -> Option<&Utility> {
        match &self.statement {
            Some(Statement::Utility(utility)) => Some(utility),
            _ => None,
        }
    }

    /// The name of a statement without a plan, for messages. `None` for one that changes nothing.
    pub fn command_name(&self) -> Option<String> {
        match self.statement.as_ref()? {
            Statement::Ddl(ddl) => Some(ddl::command_tag(ddl)),
            Statement::Utility(utility) if matches!(**utility, Utility::Show(_)) => None,
            Statement::Utility(utility) if matches!(**utility, Utility::Set(_)) => Some("SET".to_owned()),
            Statement::Utility(_) => Some("a utility statement".to_owned()),
            Statement::Explain(_) => Some("EXPLAIN".to_owned()),
            _ => None,
        }
    }

    /// True if a rollback undoes all that the statement does, so that it can run again in another transaction.
    /// `COMMIT AND CHAIN` does not qualify: the message's block continues, but what came before is committed.
    pub fn is_repeatable(&self) -> bool {
        match self.utility() {
            Some(utility) => matches!(
                utility,
                Utility::Begin { .. }
                    | Utility::Commit { chain: false }
                    | Utility::Savepoint(_)
                    | Utility::Release(_)
                    | Utility::RollbackTo(_)
                    | Utility::SetTransaction { .. }
                    | Utility::SetConstraints { .. }
                    | Utility::LockTable { .. }
                    | Utility::Do { .. }
            ),
            None => self.is_planned() || matches!(self.statement, Some(Statement::Ddl(_))),
        }
    }

    /// True for the statements that a failed transaction block accepts.
    pub fn ends_failed_block(&self) -> bool {
        matches!(
            self.utility(),
            Some(
                Utility::Commit { .. }
                    | Utility::Rollback { .. }
                    | Utility::RollbackTo(_)
                    | Utility::PrepareTransaction(_)
            )
        )
    }

    /// A Query message has no parameter values. Only PREPARE may name parameters.
    pub fn check_has_no_parameters(&self) -> SqlResult<()> {
        match self.parameter {
            Some((number, at)) if !matches!(self.utility(), Some(Utility::Prepare { .. })) => {
                let error = SqlError::new(sqlstate::UNDEFINED_PARAMETER, format!("there is no parameter ${number}"));
                Err(error.at(Some(syntax::position(&self.source, at))))
            }
            _ => Ok(()),
        }
    }
}

fn is_planned(statement: &Statement) -> bool {
    use Statement::{Ddl, Explain, NotSupported, Utility};
    !matches!(statement, Ddl(_) | Explain(_) | Utility(_) | NotSupported { .. })
}

/// The part of a statement that has a plan: all of it, or the query of DECLARE or of CREATE TABLE AS.
pub fn planned_part(statement: &Statement) -> Option<Statement> {
    let query = match statement {
        Statement::Ddl(ddl) => match &**ddl {
            Ddl::CreateTableAs(create) => &create.query.query,
            _ => return None,
        },
        Statement::Utility(utility) => match &**utility {
            Utility::DeclareCursor(declare) => &declare.query,
            _ => return None,
        },
        _ => return is_planned(statement).then(|| statement.clone()),
    };
    Some(Statement::Query(Box::new(query.clone())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_real_parameters_are_reported() {
        let missed = |source: &str| {
            let prepared = Prepared::parsed(source.into(), syntax::parse(source).unwrap().pop().unwrap(), Vec::new());
            prepared.check_has_no_parameters().err().map(|error| (error.0.message, error.0.position))
        };
        let no = |number: &str, position: u32| Some((format!("there is no parameter ${number}"), Some(position)));
        assert_eq!(missed("select 'ä$1', $12 + $3"), no("12", 15));
        assert_eq!(missed("select 'ä'; select /* $1 */ a$1 from t where b = $2::int"), no("2", 50));
        assert_eq!(missed("select '$1', $$ $2 $$, a$3 -- $4"), None);
        assert_eq!(missed("prepare p as select $1"), None);
        assert_eq!(missed("execute p($1)"), no("1", 11));
    }
}
