//! The evaluation context: parameters, statement and transaction times, settings, and access to the session.

use std::sync::Arc;

use crate::builtin::procs;
use crate::datetime::{DateStyle, IntervalStyle, TimeZone};
use crate::encoding::Converter;
use crate::{
    Attribute, BuiltIn, Datum, Definitions, FunctionId, Locales, RecordColumns, RecordValue, RowType, SqlType,
    TypeShape, UserType, identifier,
};
use sqlstate::{SqlError, SqlResult};

/// The transaction time of a computation whose result must not depend on the clock. The input `now` or `today` then fails.
pub const NO_CLOCK: i64 = -1;

/// All parts are borrowed, so it is cheap to create.
#[derive(Clone, Copy)]
pub struct EvalContext<'a> {
    /// `$1`, `$2`, … and the slots that enclosing queries fill (`Expr::Param`).
    pub params: &'a [Datum],
    /// `statement_timestamp()`: microseconds of UTC since 2000-01-01.
    pub statement_time: i64,
    /// `now()`, `current_date`, …: when the transaction began.
    pub transaction_time: i64,
    pub settings: &'a Settings,
    pub environment: &'a dyn Environment,
}

/// The settings that results depend on. Push-down programs carry them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    pub time_zone: TimeZone,
    pub date_style: DateStyle,
    pub interval_style: IntervalStyle,
    pub bytea_output: ByteaOutput,
    /// If positive, floats are written in the shortest form that reads back exactly. Otherwise it is added to the 15
    /// significant digits of double precision, or the 6 of real.
    pub extra_float_digits: i32,
    /// The session's `server_version` is 18. Immutable functions must not read it, and programs do not carry it.
    pub is_version_18: bool,
    /// Programs do not carry these either.
    pub locales: Locales,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            time_zone: TimeZone::utc(),
            date_style: DateStyle::default(),
            interval_style: IntervalStyle::default(),
            bytea_output: ByteaOutput::Hex,
            extra_float_digits: 1,
            is_version_18: false,
            locales: Locales::default(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ByteaOutput {
    #[default]
    Hex,
    Escape,
}

/// The services of the session: the catalog, sequences, random numbers. Push-down programs run with [`PushedDown`],
/// so expressions that need these are not pushed down.
pub trait Environment: Send + Sync {
    /// Calls a built-in function that the crate `functions` does not implement, such as `current_user` or `pg_get_expr`.
    fn call(&self, function: FunctionId, args: &[&Datum], ctx: &EvalContext<'_>) -> SqlResult<Datum> {
        let _ = (args, ctx);
        let name = procs::by_id(function).map_or("?", |entry| entry.name);
        Err(SqlError::not_supported(format!("function {name}")))
    }

    /// Resolves a name for one of the reg* types. After `None`, the built-in names are tried.
    fn oid_of_name(&self, kind: SqlType, name: &str) -> SqlResult<Option<u32>> {
        let _ = (kind, name);
        Ok(None)
    }

    /// The text form of an OID in one of the reg* types, quoted and qualified as needed.
    fn name_of_oid(&self, kind: SqlType, oid: u32) -> Option<String> {
        let _ = (kind, oid);
        None
    }

    /// The catalog as the statement sees it: enum labels, the attributes of composite types, the names of types.
    fn definitions(&self) -> &dyn Definitions {
        &BuiltIn
    }

    fn text_search_rules(&self) -> crate::text_search::Rules {
        self.definitions().text_search_rules()
    }

    /// The settings and the environment with which the statement began, if it has changed them since.
    fn at_statement_start(&self) -> Option<(&Settings, &dyn Environment)> {
        None
    }

    /// True only within [`Datum::parse_stored`].
    fn reads_stored_text(&self) -> bool {
        false
    }

    /// True only for [`PushedDown`].
    fn is_pushed_down(&self) -> bool {
        false
    }

    /// The value of a configuration parameter that is not among the [`Settings`]; `None` if it has its default.
    fn setting(&self, name: &str) -> Option<String> {
        let _ = name;
        None
    }

    /// The setting `array_nulls`: an unquoted NULL in an array's text is a null element.
    fn array_nulls(&self) -> bool {
        true
    }

    /// The setting `client_encoding`. The binary forms of strings are in it.
    fn client_encoding(&self) -> Converter {
        Converter::default()
    }

    /// The setting `quote_all_identifiers`.
    fn quotes_all_identifiers(&self) -> bool {
        false
    }

    /// As [`crate::quote_identifier`], but always in quotes under `quote_all_identifiers`.
    fn quote_identifier(&self, name: &str) -> String {
        if self.quotes_all_identifiers() { identifier::quote_always(name) } else { identifier::quote_identifier(name) }
    }

    /// Sends a notice to the client, if there is one.
    fn notice(&self, message: &str) {
        let _ = message;
    }

    /// Fails if the statement was cancelled or has timed out. A function that can run for long calls this at intervals.
    fn check_cancelled(&self) -> SqlResult<()> {
        Ok(())
    }

    /// The bits of the next value of `random()`, which follow `setseed`.
    fn seedable_random_u64(&self) -> SqlResult<u64> {
        self.random_u64()
    }

    /// A uniformly random number that no seed predicts.
    fn random_u64(&self) -> SqlResult<u64> {
        Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "random numbers are not available here"))
    }

    /// Like [`Environment::clock_time`], but later with each call in a session.
    fn ascending_time(&self, ctx: &EvalContext<'_>) -> SqlResult<i64> {
        Ok(self.clock_time(ctx))
    }

    /// `clock_timestamp()`: the time now, in microseconds of UTC since 2000-01-01.
    fn clock_time(&self, ctx: &EvalContext<'_>) -> i64 {
        ctx.statement_time
    }
}

/// An environment without a session or a catalog.
pub struct NoEnvironment;

impl Environment for NoEnvironment {}

/// The environment of an expression that a gateway has sent to a range or to a shuffle task. It has no session and no catalog.
pub struct PushedDown;

impl Environment for PushedDown {
    fn is_pushed_down(&self) -> bool {
        true
    }
}

/// An environment with a catalog and no session, in which the binder reads literals of user-defined types.
pub struct WithDefinitions<'a>(pub &'a dyn Definitions);

impl Environment for WithDefinitions<'_> {
    fn definitions(&self) -> &dyn Definitions {
        self.0
    }
}

static DEFAULT_SETTINGS: std::sync::LazyLock<Settings> = std::sync::LazyLock::new(Settings::default);

impl<'a> EvalContext<'a> {
    #[inline]
    pub fn new(settings: &'a Settings, environment: &'a dyn Environment) -> EvalContext<'a> {
        EvalContext { params: &[], statement_time: 0, transaction_time: 0, settings, environment }
    }

    /// Default settings, no session: for constants in plans and for tests.
    pub fn detached() -> EvalContext<'static> {
        EvalContext::new(&DEFAULT_SETTINGS, &NoEnvironment)
    }

    /// The context in which literals are read. PostgreSQL reads them before the statement runs.
    pub fn for_literals(self) -> EvalContext<'a> {
        match self.environment.at_statement_start() {
            Some((settings, environment)) => EvalContext { settings, environment, ..self },
            None => self,
        }
    }

    #[inline]
    pub fn with_params(self, params: &'a [Datum]) -> EvalContext<'a> {
        EvalContext { params, ..self }
    }

    #[inline]
    pub fn with_times(self, statement_time: i64, transaction_time: i64) -> EvalContext<'a> {
        EvalContext { statement_time, transaction_time, ..self }
    }
}

/// Catalog lookups. They consult the environment only for user-defined types, so that constants of other types can be folded.
impl EvalContext<'_> {
    pub fn user_type(&self, ty: SqlType) -> SqlResult<Arc<UserType>> {
        let missing = || SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("type with OID {} does not exist", ty.oid));
        self.environment.definitions().user_type(ty.oid).ok_or_else(missing)
    }

    pub fn definitions_for(&self, ty: SqlType) -> &dyn Definitions {
        if ty.user_id().is_some() { self.environment.definitions() } else { &BuiltIn }
    }

    pub fn describe_type(&self, ty: SqlType) -> String {
        self.definitions_for(ty).describe_type(ty.oid)
    }

    /// The type that represents a domain or an array of one; `None` for other types.
    pub fn erase_domain(&self, ty: SqlType) -> Option<SqlType> {
        Some(self.definitions_for(ty).erase_domain(ty)).filter(|erased| *erased != ty)
    }

    /// `value`, unless `ty` is a domain or an array of one whose constraints it violates.
    pub fn check_domain(&self, value: Datum, ty: SqlType) -> SqlResult<Datum> {
        if !ty.element().unwrap_or(ty).is_domain() {
            return Ok(value);
        }
        // The default arguments in the checks can expand beyond any limit, which is then an error.
        let domain = interrupt::scope(&interrupt::never_cancelled, || Ok(self.definitions_for(ty).domain(ty)))?;
        if let Some(domain) = domain {
            domain.check(&value, !ty.is_domain(), self)?;
        }
        Ok(value)
    }

    /// The names and declared types, domains included, of the fields of a row type. `None` if they are not known.
    pub fn declared_columns(&self, ty: SqlType) -> SqlResult<Option<RecordColumns>> {
        if !ty.is_composite() {
            return Ok(ty.record_columns());
        }
        Ok(Some(
            self.user_type(ty)?.attributes().iter().map(|attribute| (attribute.name.clone(), attribute.ty)).collect(),
        ))
    }

    /// The type that a new value of the row type `ty` carries.
    pub fn row_type(&self, ty: SqlType) -> SqlResult<RowType> {
        if ty.is_composite() {
            return Ok(RowType::of_composite(self.user_type(ty)?));
        }
        let columns = ty.record_columns().unwrap_or_default();
        Ok(RowType::new(ty, columns.iter().map(|(_, ty)| self.erase_domain(*ty).unwrap_or(*ty))))
    }

    /// A value of type `ty` with the fields that the type has in this context. `None` if the value has them already.
    ///
    /// A row in a variable or a cursor can outlive a change of its type, and a routine can see a newer catalog than its caller.
    pub fn with_current_fields(&self, value: &Datum, ty: SqlType) -> SqlResult<Option<Datum>> {
        let Datum::Record(row) = value else { return Ok(None) };
        let Some(then) = row.row_type.attributes_as(ty) else { return Ok(None) };
        let Some(definition) = self.environment.definitions().user_type(ty.oid) else { return Ok(None) };
        let (now, identity) = (definition.attributes(), |it: &Attribute| (it.id, it.value_type));
        if std::ptr::eq(then, now) || then.iter().map(identity).eq(now.iter().map(identity)) {
            return Ok(None);
        }
        let representation = |ty: SqlType| if ty.base() == SqlType::VARCHAR { SqlType::TEXT } else { ty.base() };
        let mut fields = Vec::with_capacity(now.len());
        for attribute in now {
            let old = then.iter().zip(row.iter()).find(|(old, field)| old.id == attribute.id && !field.is_null());
            if old.is_some_and(|(old, _)| representation(old.value_type) != representation(attribute.value_type)) {
                let message = format!("attribute {} of type {} has changed its type", attribute.name, definition.name);
                return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
            }
            fields.push(old.map_or(Datum::Null, |(_, field)| field.clone()));
        }
        Ok(Some(Datum::record(RowType::of_composite(definition), fields)))
    }

    /// Applies [`EvalContext::with_current_fields`].
    pub fn update_fields(&self, value: &mut Datum, ty: SqlType) -> SqlResult<()> {
        if let Some(current) = self.with_current_fields(value, ty)? {
            *value = current;
        }
        Ok(())
    }

    /// The type that the bounds of a new value of a range or multirange type carry.
    pub fn bound_type(&self, range: SqlType) -> SqlResult<SqlType> {
        let definition = range.user_id().map(|_| self.user_type(range)).transpose()?;
        Ok(match definition.as_ref().map(|definition| &definition.shape) {
            Some(TypeShape::Range { value_type, .. }) => value_type.as_part(),
            _ => SqlType::UNKNOWN,
        })
    }

    /// The type that names the fields of a value whose static type is `ty`. The columns of a static `record` are only what the
    /// binder expects: a polymorphic function or the second term of a recursive query can return a row with others.
    /// The result is `ty` if the row is anonymous too, and those columns describe it.
    pub fn actual_type(&self, value: &Datum, ty: SqlType) -> SqlType {
        if let Datum::Record(row) = value { self.actual_row_type(row, ty) } else { ty }
    }

    fn actual_row_type(&self, row: &RecordValue, ty: SqlType) -> SqlType {
        let own = row.row_type.ty;
        if own == ty || ty.oid != SqlType::RECORD.oid {
            return ty;
        }
        let Some(columns) = self.fitting_columns(row, own).filter(|_| !self.was_altered(row)) else { return ty };
        let has_same_names = |expected: RecordColumns| expected.iter().zip(columns.iter()).all(|(a, b)| a.0 == b.0);
        if !own.is_composite() && self.fitting_columns(row, ty).is_some_and(has_same_names) { ty } else { own }
    }

    /// Whether the row is of a composite type whose attributes have changed since the row was made.
    fn was_altered(&self, row: &RecordValue) -> bool {
        let identity = |it: &Attribute| (it.id, it.name.clone(), it.value_type);
        row.row_type.attributes_as(row.row_type.ty).is_some_and(|then| {
            let now = self.environment.definitions().user_type(row.row_type.ty.oid);
            now.is_none_or(|now| then.iter().map(identity).ne(now.attributes().iter().map(identity)))
        })
    }

    /// The columns of `ty`, if the fields of the row can pass for them.
    fn fitting_columns(&self, row: &RecordValue, ty: SqlType) -> Option<RecordColumns> {
        let columns = self.definitions_for(ty).columns(ty).filter(|columns| columns.len() == row.len())?;
        let fit = columns.iter().enumerate().all(|(index, column)| self.has_field_of(row, index, column.1));
        fit.then_some(columns)
    }

    /// The name and type of each field of a row value whose static type is `ty`. The fields of a row that never had a type
    /// are called `f1`, `f2` and so on, like those of `ROW(…)`.
    pub fn columns_of(&self, row: &RecordValue, ty: SqlType) -> SqlResult<RecordColumns> {
        let types = [self.actual_row_type(row, ty), row.row_type.ty];
        let columns = |ty: SqlType| match ty == row.row_type.ty {
            true => self.definitions_for(ty).columns(ty).filter(|columns| columns.len() == row.len()),
            false => self.fitting_columns(row, ty),
        };
        if let Some(columns) = types.into_iter().find_map(columns) {
            return Ok(columns);
        }
        if let Some(ty) = types.into_iter().find(|ty| ty.is_composite()) {
            let message =
                format!("row value does not match the current definition of type {}", self.user_type(ty)?.name);
            return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
        }
        let column = |(index, field): (usize, &Datum)| (format!("f{}", index + 1).into(), field.natural_type());
        Ok(row.iter().enumerate().map(column).collect())
    }
}
