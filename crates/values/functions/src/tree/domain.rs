//! The constraints of a domain.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use sqlstate::{SqlError, SqlResult};
use types::{CastMethod, Datum, DomainConstraints, EvalContext, FunctionId, Oid, SqlType, procs};

use super::Expr;

/// A domain, merged with the domains that it is based on.
#[derive(Clone, Debug)]
pub struct Domain {
    /// The OID of the type.
    pub oid: Oid,
    pub name: String,
    /// Never a domain itself.
    pub base: SqlType,
    pub not_null: bool,
    /// In the order in which they are checked.
    pub checks: Vec<DomainCheck>,
    /// It is [`Domain::known`]. This is never stored.
    pub is_known: bool,
}

#[derive(Clone, Debug)]
pub struct DomainCheck {
    pub name: String,
    /// `VALUE` is column 0.
    pub condition: Expr,
}

impl DomainConstraints for Domain {
    fn base(&self) -> SqlType {
        self.base
    }

    fn check(&self, value: &Datum, each_element: bool, ctx: &EvalContext<'_>) -> SqlResult<()> {
        for value in Domain::checked_values(value, each_element) {
            self.check_not_null(value)?;
            if self.postpone(value) {
                continue;
            }
            for check in &self.checks {
                if nested(|| check.condition.eval_bool(std::slice::from_ref(value), ctx))? == Some(false) {
                    return Err(self.violation(check));
                }
            }
        }
        Ok(())
    }
}

impl Domain {
    /// The domain without its constraints. It gives a type to a value that is known to belong to the domain.
    pub fn known(&self) -> Arc<Domain> {
        let Domain { oid, base, .. } = *self;
        Arc::new(Domain { oid, name: self.name.clone(), base, not_null: false, checks: Vec::new(), is_known: true })
    }

    /// The values that an [`Expr::CheckDomain`] applies the constraints to.
    pub fn checked_values(value: &Datum, each_element: bool) -> &[Datum] {
        match value {
            Datum::Array(array) if each_element => &array.elements,
            _ if each_element => &[],
            _ => std::slice::from_ref(value),
        }
    }

    /// Adds the value to the list that is being collected, if there is one and a check needs a routine.
    fn postpone(&self, value: &Datum) -> bool {
        POSTPONED.with_borrow_mut(|postponed| {
            let Some(PostponedChecks(list)) = postponed.as_mut().filter(|_| NESTING.get() == 0) else { return false };
            if let Some((_, values)) = list.iter_mut().find(|(domain, _)| domain.oid == self.oid) {
                values.push(value.clone());
            } else if self.checks.iter().any(|check| check.condition.names_routine()) {
                list.push((self.clone(), vec![value.clone()]));
            } else {
                return false;
            }
            true
        })
    }

    /// Fails unless a check may run within `depth` others.
    pub fn check_nesting(depth: u32) -> SqlResult<()> {
        if depth < NESTING_MAX {
            return Ok(());
        }
        Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
            .with_detail(format!("More than {NESTING_MAX} checks of domains are nested.")))
    }

    pub fn check_not_null(&self, value: &Datum) -> SqlResult<()> {
        if self.not_null && value.is_null() {
            let message = format!("domain {} does not allow null values", self.name);
            return Err(self.error(sqlstate::NOT_NULL_VIOLATION, message));
        }
        Ok(())
    }

    /// The error for a value for which `check` is false.
    pub fn violation(&self, check: &DomainCheck) -> SqlError {
        let message = format!("value for domain {} violates check constraint \"{}\"", self.name, check.name);
        self.error(sqlstate::CHECK_VIOLATION, message).on_constraint(&check.name)
    }

    fn error(&self, state: &'static str, message: String) -> SqlError {
        let mut error = SqlError::new(state, message);
        error.0.data_type = Some(self.name.clone());
        error
    }
}

/// Values of domains whose checks call a routine, and have not run yet.
///
/// The input of a row or a range checks the domains of its parts, but cannot wait for a routine. A caller that can wait collects
/// those checks, and runs them before it uses the value. For any other caller the input fails.
#[derive(Default)]
pub struct PostponedChecks(pub Vec<(Domain, Vec<Datum>)>);

impl PostponedChecks {
    /// Whether the node itself may read a row or a range from text, so that the executor has to collect its checks.
    pub fn arise_at(node: &Expr) -> bool {
        match node {
            Expr::Call { function, ty, .. } => PostponedChecks::arise_in(*function, *ty),
            Expr::Cast { method: CastMethod::InOut | CastMethod::Array, ty, .. } => may_contain_domain(*ty),
            _ => false,
        }
    }

    /// The same for a call of a built-in function. It does so if it makes a row of the caller's type from a document.
    pub fn arise_in(function: FunctionId, result: SqlType) -> bool {
        procs::by_id(function).is_some_and(|entry| {
            let is_open = entry.result == SqlType::ANYELEMENT.oid
                || entry.result == SqlType::RECORD.oid && may_contain_domain(result);
            is_open && entry.args.iter().any(is_document)
        })
    }

    /// The type whose checks such a call runs.
    pub fn checked_type(args: &[Expr], result: SqlType) -> SqlType {
        args.first().filter(|row| row.ty().oid == result.oid).map_or(result, Expr::argument_type)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Runs `input`, and adds the checks that it postpones. `input` must not catch violations.
    pub fn collect<T>(&mut self, input: impl FnOnce() -> T) -> T {
        /// Ends the collection, also after a panic.
        struct Collecting<'a> {
            checks: &'a mut PostponedChecks,
            outer: Option<PostponedChecks>,
        }
        impl Drop for Collecting<'_> {
            fn drop(&mut self) {
                *self.checks = POSTPONED.replace(self.outer.take()).unwrap_or_default();
            }
        }
        let outer = POSTPONED.replace(Some(std::mem::take(self)));
        let _collecting = Collecting { checks: self, outer };
        input()
    }
}

/// Whether a built-in function fills the row in its first argument from a document, as `json_populate_record` does. It checks
/// the new row against the domain of that argument's [`Expr::argument_type`].
pub fn populates_row(function: FunctionId) -> bool {
    procs::by_id(function).is_some_and(
        |entry| matches!(&entry.args[..], [row, document, ..] if *row == SqlType::ANYELEMENT.oid && is_document(document)),
    )
}

fn is_document(ty: &Oid) -> bool {
    matches!(SqlType::from(*ty), SqlType::JSON | SqlType::JSONB | SqlType::HSTORE)
}

/// The columns of an anonymous record are not domains themselves.
fn may_contain_domain(ty: SqlType) -> bool {
    ty.has_parts() && ty.record_columns().is_none_or(|columns| columns.iter().any(|(_, ty)| ty.has_parts()))
}

/// How many domain checks may enclose each other.
const NESTING_MAX: u32 = 64;

thread_local! {
    /// The number of checks that this thread is evaluating. They never wait, so they cannot move to another one.
    static NESTING: Cell<u32> = const { Cell::new(0) };
    /// Set within [`PostponedChecks::collect`].
    static POSTPONED: RefCell<Option<PostponedChecks>> = const { RefCell::new(None) };
}

/// Restores [`NESTING`], also after a panic.
struct OuterNesting(u32);

impl Drop for OuterNesting {
    fn drop(&mut self) {
        NESTING.set(self.0);
    }
}

/// Evaluates one check. It may parse a value that contains its own domain, so the depth of its expression is no bound.
fn nested<T>(evaluate: impl FnOnce() -> SqlResult<T>) -> SqlResult<T> {
    let outer = OuterNesting(NESTING.replace(NESTING.get() + 1));
    Domain::check_nesting(outer.0)?;
    if outer.0 == 0 { evaluate() } else { stacker::maybe_grow(1 << 20, 16 << 20, evaluate) }
}
