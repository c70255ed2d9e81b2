//! Functions and procedures in the SQL language.

use std::sync::Arc;

use catalog::RoutineDescriptor;
use env::sync::Mutex;
use executor::{BATCH_ROWS, ReturnedRows, RoutineResult};
use planner::bind::{Environment, Variable, VariableConflict, Variables};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, Definitions, SqlType};

use super::cache::RoutineCache;
use super::runtime::simple_expression;
use super::signature::{Signature, has_domain};
use super::sql_result::{ResultConversion, declared_columns};
use crate::statement::{Prepared, StatementContext};

/// The statements of a body, prepared for one signature.
struct Body {
    statements: Vec<Arc<Prepared>>,
    /// The conversion of the last statement's rows, with the column types that it is for.
    conversion: Mutex<Option<(Vec<SqlType>, Arc<ResultConversion>)>>,
}

/// One call of a function.
struct Call<'a> {
    cx: &'a StatementContext,
    routine: &'a RoutineDescriptor,
    body: &'a Body,
    signature: &'a Signature,
    args: &'a [Datum],
}

pub(super) async fn call(
    cx: &StatementContext,
    routine: &Arc<RoutineDescriptor>,
    signature: Signature,
    args: Vec<Datum>,
) -> SqlResult<RoutineResult> {
    let at_startup = |error| in_sql_function(routine, " during startup", error);
    let body =
        RoutineCache::get(cx, routine, signature.clone(), || prepare(cx, routine, &signature)).map_err(at_startup)?;
    let call = Call { cx, routine, body: &body, signature: &signature, args: &args };
    let returns_void = signature.result == SqlType::VOID;
    for (index, statement) in body.statements.iter().enumerate() {
        let in_statement = |error| in_sql_function(routine, &format!(" statement {}", index + 1), error);
        if index + 1 == body.statements.len() && !returns_void {
            return call.result_of(statement).await.map_err(in_statement);
        }
        call.discard_rows(statement).await.map_err(in_statement)?;
    }
    if !returns_void {
        call.conversion(None).map_err(at_startup)?;
    }
    Ok(RoutineResult::Value(None))
}

fn prepare(cx: &StatementContext, routine: &RoutineDescriptor, signature: &Signature) -> SqlResult<Body> {
    let catalog = cx.catalog();
    let path = cx.search_path(&catalog);
    let arguments = Arc::new(Arguments::new(routine, signature, &catalog.definitions(&path)));
    let statements: Vec<Prepared> = match &routine.standard_body {
        Some(body) => body.statements.iter().cloned().map(Prepared::of_stored).collect::<SqlResult<_>>()?,
        None => {
            let source: Arc<str> = routine.source.as_str().into();
            let parsed = syntax::parse(&source)?.into_iter();
            parsed.map(|parsed| Prepared::new(source.clone(), parsed.statement, Vec::new())).collect()
        }
    };
    let statements =
        statements.into_iter().map(|statement| Arc::new(statement.with_variables(arguments.clone()))).collect();
    Ok(Body { statements, conversion: Mutex::default() })
}

impl Call<'_> {
    async fn discard_rows(&self, statement: &Arc<Prepared>) -> SqlResult<()> {
        let mut execution = self.cx.start(statement, self.args).await?;
        while execution.next(BATCH_ROWS).await?.is_some() {}
        Ok(())
    }

    /// Runs the last statement: to its end for a set, and otherwise to its first row.
    async fn result_of(&self, statement: &Arc<Prepared>) -> SqlResult<RoutineResult> {
        let checked = self.checked_columns(statement)?;
        let source = |column: usize, ty: SqlType| checked.get(column).copied().flatten().unwrap_or(ty);
        // A result of plain `record` needs the names of the columns.
        if self.signature.result != SqlType::RECORD
            && let Some(expr) = simple_expression(self.cx, statement)?
        {
            let conversion = self.conversion(Some(vec![source(0, expr.ty())]))?;
            let value = expr.eval(&[], &self.cx.evaluator()?.eval().with_params(self.args))?;
            return Ok(RoutineResult::Value(Some(conversion.apply(self.cx, vec![value]).await?)));
        }
        let mut execution = self.cx.start(statement, self.args).await?;
        let conversion = self.conversion(
            execution
                .fields()
                .map(|fields| fields.iter().enumerate().map(|(at, field)| source(at, field.ty)).collect()),
        )?;
        let conversion = conversion.with_fields(execution.fields().unwrap_or_default());
        if !self.routine.returns_set {
            let Some(row) = execution.next(1).await?.into_iter().flatten().next() else {
                return Ok(RoutineResult::Value(None));
            };
            return Ok(RoutineResult::Value(Some(conversion.apply(self.cx, row).await?)));
        }
        let (mut values, resources) = (Box::<ReturnedRows>::default(), self.cx.evaluator()?);
        while let Some(rows) = execution.next(BATCH_ROWS).await? {
            for row in rows {
                let value = conversion.apply(self.cx, row).await?;
                values.push(&resources, value)?;
            }
        }
        Ok(RoutineResult::Set(values))
    }

    /// The domain of each result column whose value in the last statement has it already. Such a value is not checked
    /// again, because it may be a NULL of an outer join.
    fn checked_columns(&self, statement: &Arc<Prepared>) -> SqlResult<Vec<Option<SqlType>>> {
        let wanted = match self.routine.outputs().count() {
            0 | 1 => vec![self.signature.result],
            _ => self.signature.outputs(self.routine),
        };
        // The statement returns a composite value either whole or as its attributes.
        let forms = [wanted, self.result_attributes()];
        let mut forms = forms.into_iter().filter(|form| form.iter().copied().any(has_domain)).peekable();
        if forms.peek().is_none() {
            return Ok(Vec::new());
        }
        let plan = self.cx.plan(statement)?;
        let Some(wanted) = forms.find(|form| form.len() == plan.declarations.len()) else {
            return Ok(Vec::new());
        };
        let checked = |(ty, declared): (SqlType, Option<SqlType>)| {
            (has_domain(ty) && declared.is_some_and(|declared| declared.oid == ty.oid)).then_some(ty)
        };
        Ok(wanted.into_iter().zip(plan.declarations.iter().copied()).map(checked).collect())
    }

    /// The declared type of each attribute, if the result has a composite type or a domain over one.
    fn result_attributes(&self) -> Vec<SqlType> {
        if self.signature.result.user_id().is_none() {
            return Vec::new();
        }
        let catalog = self.cx.catalog();
        let path = self.cx.search_path(&catalog);
        let definitions = catalog.definitions(&path);
        let ty = definitions.erase_domain(self.signature.result);
        declared_columns(&[], ty, &definitions).unwrap_or_default()
    }

    fn conversion(&self, columns: Option<Vec<SqlType>>) -> SqlResult<Arc<ResultConversion>> {
        let mut cached = self.body.conversion.lock();
        if let Some((_, conversion)) = cached.as_ref().filter(|cached| Some(&cached.0) == columns.as_ref()) {
            return Ok(conversion.clone());
        }
        let catalog = self.cx.catalog();
        let path = self.cx.search_path(&catalog);
        let conversion = Arc::new(ResultConversion::new(
            self.routine,
            columns.as_deref(),
            self.signature,
            Environment::new(&catalog, &path, ""),
        )?);
        // The definition of a user-defined type can change.
        let is_stable = self.signature.result.user_id().is_none();
        *cached = columns.filter(|_| is_stable).map(|columns| (columns, conversion.clone()));
        Ok(conversion)
    }
}

/// Adds the CONTEXT line of a function. A position in its body becomes the internal position.
fn in_sql_function(routine: &RoutineDescriptor, place: &str, error: SqlError) -> SqlError {
    let place = if error.0.position.is_some() { " during startup" } else { place };
    super::position::in_body(&routine.source, error).in_context(format!("SQL function \"{}\"{place}", routine.name))
}

/// The input parameters of a function, for the binder. A parameter's slot is its position among them.
pub(super) struct Arguments {
    function: String,
    inputs: Vec<(Option<String>, SqlType)>,
}

impl Arguments {
    pub fn new(routine: &RoutineDescriptor, signature: &Signature, definitions: &dyn Definitions) -> Arguments {
        let inputs = routine.parameters.iter().zip(&signature.parameters).filter(|(parameter, _)| parameter.is_input());
        // A scalar keeps its domain, which matters to overloads and to `pg_typeof`.
        let in_sql = |ty: SqlType| Some(definitions.erase_domain(ty)).filter(|base| base.is_row()).unwrap_or(ty);
        let inputs = inputs.map(|(parameter, &ty)| (parameter.name.clone(), in_sql(ty))).collect();
        Arguments { function: routine.name.clone(), inputs }
    }

    fn find(&self, name: &str) -> Option<Variable> {
        let slot = self.inputs.iter().position(|input| input.0.as_deref() == Some(name))?;
        Some(Variable { slot, ty: self.inputs[slot].1 })
    }
}

impl Variables for Arguments {
    fn slots(&self) -> usize {
        self.inputs.len()
    }

    fn named(&self, parts: &[&str]) -> SqlResult<Option<(Variable, usize)>> {
        let qualified = match parts {
            [function, name, ..] if *function == self.function => self.find(name).map(|variable| (variable, 2)),
            _ => None,
        };
        Ok(qualified.or_else(|| self.find(parts[0]).map(|variable| (variable, 1))))
    }

    fn numbered(&self, number: u32) -> SqlResult<Option<Variable>> {
        let slot = number as usize - 1;
        Ok(self.inputs.get(slot).map(|input| Variable { slot, ty: input.1 }))
    }

    fn conflict(&self) -> VariableConflict {
        VariableConflict::UseColumn
    }
}
