//! COLLATE in expressions.
//!
//! Every collation sorts text by its bytes. They differ in case mapping: the default one maps all letters, the others
//! only ASCII. An explicit collation passes from an operand to any result that is text.

use expr::{CastMethod, Expr, SqlType, functions, types};

use super::{Binder, type_of};
use catalog::SqlResult;
use syntax::ast::{self, ExprKind};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Collation(&'static str);

const DEFAULT: Collation = Collation("default");
const ALL: [Collation; 4] = [DEFAULT, Collation("C"), Collation("POSIX"), Collation("ucs_basic")];

fn is_collatable(ty: SqlType) -> bool {
    ty.element().unwrap_or(ty).is_string()
}

impl Binder<'_> {
    /// Binds an expression with `bind`, applies the collation of its operands, and passes its own on to its parent.
    pub(super) fn with_collation(
        &mut self,
        written: &ast::Expr,
        bind: impl FnOnce(&mut Self) -> SqlResult<Expr>,
    ) -> SqlResult<Expr> {
        self.level().collations.push(Vec::new());
        let mut bound = bind(self)?;
        let operands = self.level().collations.pop().unwrap_or_default();
        let collation = match &written.kind {
            ExprKind::Collate(_, name) => self.named_collation(name, written.at)?,
            _ if operands.is_empty() => return Ok(bound),
            _ => operands[0].0,
        };
        let combines_operands = match &written.kind {
            ExprKind::Binary(binary) => !matches!(binary.left.kind, ExprKind::Row(_)),
            ExprKind::Call(_) => matches!(bound, Expr::Call { .. }),
            kind => matches!(kind, ExprKind::Like(_) | ExprKind::Coalesce(_)),
        };
        if combines_operands {
            if let Some((other, at)) = operands.iter().find(|(other, _)| *other != collation) {
                let message =
                    format!("collation mismatch between explicit collations \"{}\" and \"{}\"", collation.0, other.0);
                return Err(self.error_at(*at, sqlstate::COLLATION_MISMATCH, message));
            }
            if collation != DEFAULT {
                bound = self.with_ascii_case(bound, written.at)?;
            }
        }
        if is_collatable(type_of(&bound))
            && let Some(siblings) = self.level().collations.last_mut()
        {
            siblings.push((collation, written.at));
        }
        Ok(bound)
    }

    /// The operand of COLLATE.
    pub(super) fn collated(&mut self, arg: &ast::Expr, at: ast::At) -> SqlResult<Expr> {
        let bound = self.expr(arg)?;
        let bound = self.settle(bound, arg.at)?;
        let ty = type_of(&bound);
        if !is_collatable(ty) {
            let message = format!("collations are not supported by type {}", types::format_type_be(ty.oid));
            return Err(self.error_at(at, sqlstate::DATATYPE_MISMATCH, message));
        }
        Ok(bound)
    }

    fn named_collation(&self, name: &[ast::Name], at: ast::At) -> SqlResult<Collation> {
        let parts: Vec<&str> = name.iter().map(ast::Name::as_str).collect();
        let is_named = |known: &Collation| matches!(parts[..], [name] | ["pg_catalog", name] if name == known.0);
        ALL.into_iter().find(is_named).ok_or_else(|| {
            let message = format!("collation \"{}\" for encoding \"UTF8\" does not exist", parts.join("."));
            self.error_at(at, sqlstate::UNDEFINED_OBJECT, message)
        })
    }

    /// Replaces a call that maps or ignores case by one that does so for ASCII only.
    fn with_ascii_case(&mut self, call: Expr, at: ast::At) -> SqlResult<Expr> {
        let Expr::Call { function, args, .. } = &call else { return Ok(call) };
        match (functions::by_id(*function).map_or("", |entry| entry.source), &args[..]) {
            (name @ ("upper" | "lower" | "initcap"), _) => {
                self.catalog_function(&format!("{name}_ascii"), args.clone(), at)
            }
            (name @ ("texticlike" | "nameiclike" | "texticnlike" | "nameicnlike"), [text, pattern]) => {
                // Relabelling keeps the padding of char(n), which ILIKE sees and a conversion would remove.
                let text = Expr::Cast {
                    arg: Box::new(text.clone()),
                    method: CastMethod::Relabel,
                    ty: SqlType::TEXT,
                    explicit: false,
                };
                let text = self.catalog_function("lower_ascii", vec![text], at)?;
                let pattern = self.catalog_function("lower_ascii", vec![pattern.clone()], at)?;
                self.binary(if name.ends_with("nlike") { "!~~" } else { "~~" }, text, pattern, at)
            }
            _ => Ok(call),
        }
    }
}
