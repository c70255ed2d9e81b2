//! Estimates a condition by evaluating it on the values that the statistics keep.
//!
//! The values may come from rows that the user cannot see. So only built-in functions run, their errors are discarded, and
//! below a barrier the condition must be leakproof.

use functions::Expr;
use types::Datum;

use super::sources::{ColumnOrigin, is_scalar};
use super::{Estimator, symbol};
use crate::plan::expression::{constant, is_row_free, node_count};
use crate::plan::failure::{is_leakproof, keeps_value};

/// These bound the time of one evaluation.
const NODES_MAX: usize = 64;
const CONSTANT_BYTES_MAX: usize = 2048;

/// Their results are not much larger than their arguments.
const CHEAP_OPERATORS: &str =
    "= <> < <= > >= ~~ !~~ ~~* !~~* ~ !~ ~* !~* ^@ + - * / % & | || -> ->> #> #>> @> <@ && ? << <<= >> >>=";
const CHEAP_FUNCTIONS: &str = "abs array_length btrim cardinality ceil char_length date date_part date_trunc extract floor \
    isempty left length lower lower_inf ltrim mod position right rtrim split_part starts_with strpos substr substring upper upper_inf";

/// An estimate needs this many sample values, unless they are all the values, or represent at most [`NEGLIGIBLE`] of the rows.
const EXAMPLES_MIN: f64 = 10.0;
const NEGLIGIBLE: f64 = 0.05;

/// If no example matches, or all do, this fraction of one example is assumed to differ.
const UNSEEN: f64 = 0.1;

impl<'e> Estimator<'e> {
    /// `None` unless the condition is cheap and reads one analysed column.
    pub(super) fn by_evaluation(self, condition: &Expr) -> Option<f64> {
        let mut found: Option<&ColumnOrigin> = None;
        let test = self.over_kept_values(condition, &mut |origin| {
            std::ptr::eq(*found.get_or_insert(origin), origin).then_some(0)
        })?;
        let column = found?.column().filter(|column| column.distinct > 0.0)?;
        let (examples, uncommon) = (column.examples.len() as f64, column.uncommon_fraction());
        if examples < EXAMPLES_MIN.min(column.distinct - column.common.len() as f64) && uncommon > NEGLIGIBLE {
            return None;
        }
        let holds = |value: &Datum| self.holds(&test, std::slice::from_ref(value));
        let common: f64 = column.common.iter().filter(|(value, _)| holds(value)).map(|(_, fraction)| fraction).sum();
        let matches = column.examples.iter().filter(|value| holds(value)).count() as f64;
        let others = matches.clamp(UNSEEN, examples.max(1.0) - UNSEEN) / examples.max(1.0);
        Some(common + uncommon * others + if holds(&Datum::Null) { column.null_fraction } else { 0.0 })
    }

    pub(super) fn holds(self, test: &Expr, values: &[Datum]) -> bool {
        matches!(test.eval(values, self.eval), Ok(Datum::Bool(true)))
    }

    /// The condition over a row of kept values, each at its `position`; `None` if it must not be evaluated now.
    pub(super) fn over_kept_values(
        self,
        condition: &Expr,
        position: &mut dyn FnMut(&'e ColumnOrigin) -> Option<usize>,
    ) -> Option<Expr> {
        let mut test = (node_count(condition) <= NODES_MAX).then(|| condition.clone())?;
        let mut permitted =
            |origin: &'e ColumnOrigin| position(origin).filter(|_| !origin.is_protected || is_leakproof(condition));
        self.substitute(&mut test, &mut permitted)?;
        Some(test)
    }

    fn substitute(self, expr: &mut Expr, position: &mut dyn FnMut(&'e ColumnOrigin) -> Option<usize>) -> Option<()> {
        let ty = expr.ty();
        let origin = self.sources.of_exactly(expr).filter(|origin| origin.column().is_some_and(|it| it.describes(ty)));
        if let Some(index) = origin.and_then(&mut *position) {
            *expr = Expr::Column { index, ty };
        } else if is_row_free(expr) {
            *expr = constant(self.value(expr).filter(|value| value.heap_bytes() <= CONSTANT_BYTES_MAX)?, ty);
        } else {
            let mut is_known = is_cheap(expr);
            expr.for_each_child_mut(&mut |part| is_known = is_known && self.substitute(part, position).is_some());
            return is_known.then_some(());
        }
        Some(())
    }
}

/// Considers only the topmost node.
fn is_cheap(expr: &Expr) -> bool {
    let is_among = |list: &str, name: &str| list.split(' ').any(|own| own == name);
    match expr {
        Expr::Call { function, .. }
        | Expr::AnyAll { operator: function, .. }
        | Expr::InList { equals: function, .. }
        | Expr::IsDistinct { equals: function, .. }
        | Expr::NullIf { equals: function, .. } => {
            symbol(*function).is_some_and(|name| is_among(CHEAP_OPERATORS, name))
                || functions::by_id(*function).is_some_and(|entry| is_among(CHEAP_FUNCTIONS, entry.name))
        }
        Expr::Cast { arg, ty, .. } => {
            keeps_value(expr) || ty.typmod < 0 && is_scalar(ty.category()) && is_scalar(arg.ty().category())
        }
        Expr::And(_)
        | Expr::Or(_)
        | Expr::Not(_)
        | Expr::Collate { .. }
        | Expr::IsNull { .. }
        | Expr::IsBool { .. }
        | Expr::Case { .. }
        | Expr::Coalesce { .. }
        | Expr::Extreme { .. }
        | Expr::Subscript { .. } => true,
        _ => false,
    }
}
