//! Date and time literals in definitions that the catalog keeps as text.
//!
//! Such a literal depends on TimeZone, DateStyle or the clock (`'now'`). It is read once, in the defining session, and is
//! stored in a form that means the same in every session.

use std::collections::BTreeMap;

use expr::{Datum, Expr, SqlType};

use crate::ddl::Editor;
use crate::ddl::text;
use catalog::SqlResult;
use planner::plan::expression::walk;

/// Rewrites the time literals of `source`, an expression or a query whose bound expressions are `bound`.
///
/// Bound expressions have no positions, so literals are matched by their text. One that is also used as another type is
/// left as it is.
pub fn freeze(editor: &Editor<'_>, source: &str, literals: &[text::Literal], bound: &[&Expr]) -> SqlResult<String> {
    let mut uses: BTreeMap<&str, usize> = BTreeMap::new();
    let mut casts: BTreeMap<&str, Vec<&Expr>> = BTreeMap::new();
    for expr in bound {
        walk(expr, &mut |expr| match expr {
            Expr::Const { value: Datum::Text(text), .. } => *uses.entry(&**text).or_default() += 1,
            Expr::Cast { arg, ty, .. } if is_time(*ty) => {
                if let Expr::Const { value: Datum::Text(text), ty: SqlType::UNKNOWN } = &**arg {
                    casts.entry(&**text).or_default().push(expr);
                }
            }
            _ => {}
        });
    }
    let mut frozen = BTreeMap::new();
    for (text, casts) in casts {
        let ty = casts[0].ty();
        let written = literals.iter().filter(|literal| literal.text == text).count();
        if written > 0
            && written <= casts.len()
            && uses[text] == casts.len()
            && casts.iter().all(|cast| cast.ty() == ty)
        {
            let value = editor.cx.host.evaluate(casts[0])?;
            frozen.insert(text, editor.cx.host.to_text(&value, ty)?);
        }
    }
    Ok(text::change_literals(source, literals, |text| frozen.get(text).cloned()))
}

/// [`freeze`] for the text of one expression.
pub fn freeze_expression(editor: &Editor<'_>, source: &str, bound: &Expr) -> SqlResult<String> {
    freeze(editor, source, &text::expression_literals(source)?, &[bound])
}

fn is_time(ty: SqlType) -> bool {
    let scalar = ty.element().unwrap_or(ty).base();
    matches!(scalar, SqlType::DATE | SqlType::TIME | SqlType::TIMETZ | SqlType::TIMESTAMP | SqlType::TIMESTAMPTZ)
}
