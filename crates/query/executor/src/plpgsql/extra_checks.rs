//! The optional checks of `plpgsql.extra_warnings` and `plpgsql.extra_errors`.

use sqlstate::{Notice, SqlError, SqlResult};
use syntax::plpgsql::ast::{Function, Target};
use types::Environment;

use super::Runtime;
use super::interpreter::Interpreter;

/// A check that is switched on.
pub(super) struct ExtraCheck {
    name: &'static str,
    is_error: bool,
}

impl ExtraCheck {
    fn find<T: AsRef<str>>(name: &'static str, value_of: impl Fn(&str) -> Option<T>) -> Option<ExtraCheck> {
        let lists = |setting: &str| {
            let is_check = |item: &str| ["all", name].iter().any(|word| item.trim().eq_ignore_ascii_case(word));
            value_of(setting).is_some_and(|list| list.as_ref().split(',').any(is_check))
        };
        let is_error = lists("plpgsql.extra_errors");
        (is_error || lists("plpgsql.extra_warnings")).then_some(ExtraCheck { name, is_error })
    }

    /// Fails with `error`, or returns it as a warning.
    fn report(&self, error: SqlError) -> SqlResult<Notice> {
        if self.is_error { Err(error) } else { Ok(Notice { severity: "WARNING", error }) }
    }
}

/// The warnings about variables that hide others, in a function that was parsed from `source`.
pub fn check_shadowing(function: &Function, source: &str, environment: &dyn Environment) -> SqlResult<Vec<Notice>> {
    let Some(check) = ExtraCheck::find("shadowed_variables", |name| environment.setting(name)) else {
        return Ok(Vec::new());
    };
    let report = |name: &syntax::ast::Name| {
        let message = format!("variable \"{name}\" shadows a previously defined variable");
        check.report(SqlError::new(sqlstate::DUPLICATE_ALIAS, message).at(Some(syntax::position(source, name.at))))
    };
    function.shadowing.iter().map(report).collect()
}

impl<R: Runtime> Interpreter<'_, R> {
    pub(super) fn extra_check(&self, name: &'static str) -> Option<ExtraCheck> {
        ExtraCheck::find(name, |setting| self.runtime.custom_setting(setting))
    }

    pub(super) fn report(&self, check: &ExtraCheck, error: SqlError) -> SqlResult<()> {
        check.report(error).and_then(|warning| self.runtime.notice(warning))
    }

    /// Checks that a row of `width` columns has one for each target, or for each field of the only target.
    pub(super) fn check_width(&mut self, targets: &[Target], width: usize) -> SqlResult<()> {
        let expected = match self.is_row_variable(targets) {
            true => self
                .evaluator
                .definitions()?
                .columns(self.frame.declared(targets[0].variable))
                .map(|columns| columns.len()),
            false => Some(targets.len()),
        };
        if targets.is_empty() || expected.is_none_or(|expected| expected == width) {
            return Ok(());
        }
        let Some(check) = self.extra_check("strict_multi_assignment") else { return Ok(()) };
        let setting = if check.is_error { "extra_errors" } else { "extra_warnings" };
        let error = SqlError::new(
            sqlstate::DATATYPE_MISMATCH,
            "number of source and target fields in assignment does not match",
        )
        .with_detail(format!("{} check of {setting} is active.", check.name))
        .with_hint("Make sure the query returns the exact list of columns.");
        self.report(&check, error)
    }
}
