//! Evaluates the defaults of serial and identity columns without a future, as long as their sequence has a value at hand.

use catalog::StoredExpr;
use functions::Expr;
use sqlstate::{SqlError, SqlResult};
use types::{Datum, Oid, Row, SqlType};

use super::effectful::may_wait;
use crate::Context;

impl Context {
    /// Appends the values of expressions without columns to `row`, up to the first one that has to wait.
    pub(crate) fn compute_now(&self, exprs: &[Expr], row: &mut Row) -> SqlResult<()> {
        let eval = self.eval();
        for expr in exprs {
            row.push(match self.serial_now(expr) {
                Some(value) => value?,
                None if may_wait(expr) => break,
                None => expr.eval(&[], &eval)?,
            });
        }
        Ok(())
    }

    /// The value of `nextval('s')` or `nextval('s')::int`. `None`, without an effect, for another expression or a call that waits.
    #[inline]
    pub(super) fn serial_now(&self, expr: &Expr) -> Option<SqlResult<Datum>> {
        match expr {
            Expr::Cast { arg, ty, .. } if *ty == SqlType::INT4 => {
                let out_of_range = |_| SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "integer out of range");
                Some(i32::try_from(self.nextval_now(arg)?).map(Datum::Int4).map_err(out_of_range))
            }
            _ => self.nextval_now(expr).map(|value| Ok(Datum::Int8(value))),
        }
    }

    #[inline]
    fn nextval_now(&self, expr: &Expr) -> Option<i64> {
        let Expr::Call { function, args, .. } = expr else { return None };
        match &args[..] {
            [Expr::Const { value: Datum::Oid(sequence), .. }] if StoredExpr::is_nextval(*function) => {
                self.shared.host.session()?.nextval_now(self, *function, Oid(*sequence))
            }
            _ => None,
        }
    }
}
