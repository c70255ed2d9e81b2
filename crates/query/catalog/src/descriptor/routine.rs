//! User-defined functions, procedures and aggregates.

use std::sync::Arc;

pub use functions::{ArgMode, Volatility};
use types::Oid;

use super::{Acl, StoredExpr, StoredQuery, StoredSettings};

#[derive(Clone, Debug, PartialEq)]
pub struct RoutineDescriptor {
    pub oid: Oid,
    pub database: Oid,
    pub schema: Oid,
    pub name: String,
    pub owner: Oid,
    pub kind: RoutineKind,
    pub language: Language,
    /// All parameters in declaration order, including OUT and TABLE ones.
    pub parameters: Vec<Parameter>,
    /// `pg_proc.prorettype`: `record` for several OUT parameters, `void` for a procedure without any.
    pub result: Oid,
    pub returns_set: bool,
    pub volatility: Volatility,
    pub strict: bool,
    pub security_definer: bool,
    pub leakproof: bool,
    pub parallel: Parallel,
    /// COST; `None` is the default.
    pub cost: Option<f32>,
    /// ROWS; `None` is the default.
    pub rows: Option<f32>,
    /// The SET clauses.
    pub settings: StoredSettings,
    /// The string after AS (`pg_proc.prosrc`). It is empty for a standard body and for an aggregate.
    pub source: String,
    /// A body in SQL-standard form, which is bound at creation: the statements of `BEGIN ATOMIC … END`, or
    /// `RETURN expression` as the one statement `SELECT expression`.
    pub standard_body: Option<StandardBody>,
    pub acl: Acl,
}

#[derive(Clone, Debug, PartialEq)]
pub struct StandardBody {
    /// It was written as `RETURN expression`.
    pub is_return: bool,
    pub statements: Vec<Arc<StoredQuery>>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum RoutineKind {
    Function,
    Procedure,
    Aggregate(AggregateDefinition),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Language {
    /// The language of aggregates, and of functions whose `source` names a built-in one.
    Internal,
    Sql,
    PlPgSql,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Parallel {
    Safe,
    Restricted,
    Unsafe,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Parameter {
    pub name: Option<String>,
    pub mode: ArgMode,
    /// The declared type. It may be a domain or a polymorphic type.
    pub ty: Oid,
    pub default: Option<StoredExpr>,
}

/// The clauses of CREATE AGGREGATE. Its functions are built in or user routines.
#[derive(Clone, Debug, PartialEq)]
pub struct AggregateDefinition {
    /// SFUNC.
    pub transition: Oid,
    /// STYPE.
    pub state_type: Oid,
    /// INITCOND, in text form.
    pub initial: Option<String>,
    /// FINALFUNC.
    pub finish: Option<Oid>,
    /// FINALFUNC_EXTRA.
    pub finish_extra: bool,
    /// COMBINEFUNC.
    pub combine: Option<Oid>,
    /// SORTOP.
    pub sort_operator: Option<Oid>,
    pub moving: Option<MovingAggregate>,
}

/// The implementation of an aggregate for window frames whose start moves: MSFUNC, MSTYPE and so on.
#[derive(Clone, Debug, PartialEq)]
pub struct MovingAggregate {
    pub transition: Oid,
    /// MINVFUNC.
    pub inverse: Oid,
    pub state_type: Oid,
    pub initial: Option<String>,
    pub finish: Option<Oid>,
    pub finish_extra: bool,
}

impl AggregateDefinition {
    pub fn new(transition: Oid, state_type: Oid) -> AggregateDefinition {
        AggregateDefinition {
            transition,
            state_type,
            initial: None,
            finish: None,
            finish_extra: false,
            combine: None,
            sort_operator: None,
            moving: None,
        }
    }

    pub fn state_types(&self) -> impl Iterator<Item = Oid> {
        [self.state_type].into_iter().chain(self.moving.as_ref().map(|moving| moving.state_type))
    }

    pub fn support_functions(&self) -> impl Iterator<Item = Oid> {
        let moving = self.moving.iter().flat_map(|it| [Some(it.transition), Some(it.inverse), it.finish]);
        [Some(self.transition), self.finish, self.combine].into_iter().chain(moving).flatten()
    }
}

impl Language {
    pub fn name(self) -> &'static str {
        match self {
            Language::Internal => "internal",
            Language::Sql => "sql",
            Language::PlPgSql => "plpgsql",
        }
    }
}

impl Parameter {
    /// A parameter without a default.
    pub fn new(name: Option<&str>, mode: ArgMode, ty: Oid) -> Parameter {
        Parameter { name: name.map(str::to_owned), mode, ty, default: None }
    }

    pub fn is_input(&self) -> bool {
        matches!(self.mode, ArgMode::In | ArgMode::InOut | ArgMode::Variadic)
    }

    pub fn is_output(&self) -> bool {
        matches!(self.mode, ArgMode::Out | ArgMode::InOut | ArgMode::Table)
    }
}

impl RoutineDescriptor {
    /// A volatile SQL function without parameters, owned by the bootstrap superuser.
    pub fn new(oid: Oid, database: Oid, schema: Oid, name: &str, result: Oid) -> RoutineDescriptor {
        RoutineDescriptor {
            oid,
            database,
            schema,
            name: name.to_owned(),
            owner: Oid(10),
            kind: RoutineKind::Function,
            language: Language::Sql,
            parameters: Vec::new(),
            result,
            returns_set: false,
            volatility: Volatility::Volatile,
            strict: false,
            security_definer: false,
            leakproof: false,
            parallel: Parallel::Unsafe,
            cost: None,
            rows: None,
            settings: Vec::new(),
            source: String::new(),
            standard_body: None,
            acl: Acl::default(),
        }
    }

    /// The IN, INOUT and VARIADIC parameters.
    pub fn inputs(&self) -> impl Iterator<Item = &Parameter> {
        self.parameters.iter().filter(|parameter| parameter.is_input())
    }

    /// The OUT, INOUT and TABLE parameters.
    pub fn outputs(&self) -> impl Iterator<Item = &Parameter> {
        self.parameters.iter().filter(|parameter| parameter.is_output())
    }

    /// The types of the input parameters, which identify the routine among its overloads.
    pub fn signature(&self) -> Vec<Oid> {
        self.inputs().map(|parameter| parameter.ty).collect()
    }

    pub fn default_cost(&self) -> f32 {
        if self.language == Language::Internal || self.aggregate().is_some() { 1.0 } else { 100.0 }
    }

    pub fn default_rows(&self) -> f32 {
        if self.returns_set { 1000.0 } else { 0.0 }
    }

    /// The kind of routine as PostgreSQL's messages call it.
    pub fn kind_name(&self) -> &'static str {
        match self.kind {
            RoutineKind::Function => "function",
            RoutineKind::Procedure => "procedure",
            RoutineKind::Aggregate(_) => "aggregate",
        }
    }

    pub fn aggregate(&self) -> Option<&AggregateDefinition> {
        match &self.kind {
            RoutineKind::Aggregate(aggregate) => Some(aggregate),
            RoutineKind::Function | RoutineKind::Procedure => None,
        }
    }
}
