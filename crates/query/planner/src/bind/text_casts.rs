//! Applies casts to `text` to the operands of `||`, `quote_literal` and `quote_nullable`.
//!
//! PostgreSQL defines their polymorphic forms in SQL, as in `$1 || $2::text`. The built-in functions use the text form of
//! the value instead. Where the cast gives another result, the operand is therefore converted first.

use catalog::CastConversion;
use functions::{Expr, Function};
use sqlstate::SqlResult;
use syntax::ast;
use types::casts::CastContext;
use types::{FunctionId, SqlType};

use super::{Binder, literal};

/// A polymorphic function in `pg_proc`, its counterpart for `text`, and the position of the operand that it casts.
const CASTING_FUNCTIONS: [(FunctionId, FunctionId, usize); 4] = [
    (FunctionId(2003), TEXTCAT, 1),
    (FunctionId(2004), TEXTCAT, 0),
    (FunctionId(1285), QUOTE_LITERAL, 0),
    (FunctionId(1290), QUOTE_NULLABLE, 0),
];
const TEXTCAT: FunctionId = FunctionId(1258);
const QUOTE_LITERAL: FunctionId = FunctionId(1283);
const QUOTE_NULLABLE: FunctionId = FunctionId(1289);

impl Binder<'_> {
    /// Returns any other expression than a call of one of these functions unchanged.
    pub(super) fn with_text_cast(&mut self, call: Expr, at: ast::At) -> SqlResult<Expr> {
        let Expr::Call { function, mut args, ty } = call else { return Ok(call) };
        let casting = CASTING_FUNCTIONS.iter().find(|(polymorphic, ..)| *polymorphic == function);
        let Some(&(_, of_text, position)) = casting else {
            return Ok(Expr::Call { function, args, ty });
        };
        let from = args[position].ty();
        let user_cast = self.catalog().cast(self.environment.path.database, from.oid, SqlType::TEXT.oid);
        let converted = match user_cast.map(|cast| &cast.conversion) {
            Some(&CastConversion::Function(cast)) => {
                let cast = self.function_by_id(FunctionId(cast.0))?;
                let is_strict = of_text != QUOTE_NULLABLE;
                self.call_text_cast(cast, args.remove(position), is_strict, at)?
            }
            // The cast prints the length of the mask, which the text form of a host omits.
            None if from.oid == SqlType::INET.oid => {
                self.coerce(args.remove(position), SqlType::TEXT, CastContext::Explicit, at)?
            }
            _ => return Ok(Expr::Call { function, args, ty }),
        };
        args.insert(position, converted);
        Ok(Expr::Call { function: of_text, args, ty })
    }

    /// With `is_strict`, the function of the cast is not called for NULL.
    fn call_text_cast(&mut self, cast: Function, value: Expr, is_strict: bool, at: ast::At) -> SqlResult<Expr> {
        self.evaluated_once(value, |binder, value| {
            let mut args = vec![value.clone(), literal::integer(-1), literal::boolean(true)];
            args.truncate(cast.args().len());
            let text = binder.call_function(cast, args, at)?;
            let text = binder.implicit(text, SqlType::TEXT, at)?;
            if !is_strict {
                return Ok(text);
            }
            let whens = vec![(Expr::null_test(value, true), text)];
            Ok(Expr::Case { whens, otherwise: None, ty: SqlType::TEXT })
        })
    }
}
