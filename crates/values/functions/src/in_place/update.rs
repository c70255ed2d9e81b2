//! Recognises an expression that extends or changes one parameter, and applies it to the variable itself.

use std::borrow::Cow;
use std::sync::Arc;

use smallvec::SmallVec;
use sqlstate::SqlResult;
use types::{CastMethod, Datum, EvalContext, Jsonb, SqlType, procs};

use super::variable::Variable;
use crate::Expr;
use crate::native::{ArgTypes, Call};
use crate::scalar::{self, json_change};

/// A chain of calls, each on the result of the previous one, that begins with a parameter: `s || ', ' || name`.
///
/// The other arguments of the calls are its *operands*. Every method takes the expression from which it was made.
#[derive(Clone, Copy, Debug)]
pub struct Update {
    kind: Kind,
    /// The parameter.
    pub slot: usize,
    /// An operand reads the parameter too.
    pub rereads: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Append,
    Prepend,
    ConcatArrays,
    ConcatText,
    ConcatDocuments,
    SetPath,
    InsertPath,
    DeletePath,
    DeleteKey,
}

type Operands = SmallVec<[Datum; 4]>;

impl Kind {
    fn of(expr: &Expr) -> Option<Kind> {
        let Expr::Call { function, .. } = expr else { return None };
        Some(match procs::by_id(*function)?.source {
            "array_append" => Kind::Append,
            "array_prepend" => Kind::Prepend,
            "array_cat" => Kind::ConcatArrays,
            // The second is `text || anynonarray`.
            "textcat" | "sql2003" => Kind::ConcatText,
            "jsonb_concat" => Kind::ConcatDocuments,
            "jsonb_set" => Kind::SetPath,
            "jsonb_insert" => Kind::InsertPath,
            "jsonb_delete_path" => Kind::DeletePath,
            "jsonb_delete" => Kind::DeleteKey,
            _ => return None,
        })
    }

    /// The position of the argument that is changed.
    fn subject(self) -> usize {
        usize::from(self == Kind::Prepend)
    }
}

impl Update {
    pub fn of(expr: &Expr) -> Option<Update> {
        let (kind, mut subject) = (Kind::of(expr)?, expr);
        // Only these can be applied all at once, so that an error leaves no first half behind.
        let may_repeat = matches!(kind, Kind::Append | Kind::ConcatText);
        let slot = loop {
            subject = match subject {
                Expr::Call { args, .. }
                    if std::ptr::eq(subject, expr) || may_repeat && Kind::of(subject) == Some(kind) =>
                {
                    args.get(kind.subject())?
                }
                Expr::Param { index, .. } => break *index,
                Expr::Cast { arg, method: CastMethod::Relabel, ty, .. } if ty.base() == SqlType::TEXT => match **arg {
                    Expr::Param { index, ty } if ty.base() == SqlType::VARCHAR => break index,
                    _ => return None,
                },
                _ => return None,
            };
        };
        let mut uses = 0;
        expr.walk(&mut |part| uses += usize::from(matches!(part, Expr::Param { index, .. } if *index == slot)));
        // Reading a growing string copies it.
        (uses == 1 || kind != Kind::ConcatText).then_some(Update { kind, slot, rereads: uses > 1 })
    }

    /// Evaluates the operands, those of the innermost call first.
    pub fn operands(self, expr: &Expr, ctx: &EvalContext<'_>) -> SqlResult<Operands> {
        let mut operands = Operands::new();
        for args in self.arguments(expr) {
            for (_, arg) in args.iter().enumerate().filter(|(position, _)| *position != self.kind.subject()) {
                operands.push(arg.eval(&[], ctx)?);
            }
        }
        Ok(operands)
    }

    /// Changes the variable in place, or else returns the value of the expression. An error leaves the variable unchanged.
    pub fn apply(
        self,
        expr: &Expr,
        variable: &mut Variable,
        operands: &[Datum],
        ctx: &EvalContext<'_>,
    ) -> SqlResult<Option<Datum>> {
        let change = || match (self.kind, operands) {
            (Kind::Append | Kind::Prepend, _) => variable.add_elements(operands, self.kind == Kind::Prepend),
            (Kind::ConcatArrays, [Datum::Array(new)]) if new.dimensions.len() <= 1 => {
                variable.add_elements(&new.elements, false)
            }
            (Kind::ConcatArrays, _) => Ok(false),
            _ if operands.iter().any(Datum::is_null) => Ok(false),
            (Kind::ConcatText, _) => variable.add_text(&self.texts(expr, operands, ctx)?[..]),
            _ => self.change_document(variable, operands),
        };
        if interrupt::scope(&|| ctx.environment.check_cancelled(), change)? {
            return Ok(None);
        }
        self.compute(expr, variable.get(), operands, ctx).map(Some)
    }

    /// An empty value `e`, if the expression over the variable `v` equals `v ||` the expression over `e`. It serves an
    /// expression that can only be evaluated as a whole.
    pub fn neutral(self, variable: &Variable) -> Option<Datum> {
        match self.kind {
            _ if self.rereads => None,
            Kind::ConcatText => variable.text_length().map(|_| Datum::text("")),
            kind => match (kind, variable.get()) {
                (Kind::Append | Kind::ConcatArrays, Datum::Array(array))
                    if matches!(array.dimensions[..], [(_, 1)]) =>
                {
                    Some(Datum::array(array.element, Vec::new()))
                }
                (Kind::ConcatDocuments, Datum::Jsonb(document)) if matches!(**document, Jsonb::Array(_)) => {
                    Some(Datum::Jsonb(Arc::new(Jsonb::Array(Vec::new().into()))))
                }
                _ => None,
            },
        }
    }

    /// Like [`Update::apply`], given the value of the expression over [`Update::neutral`].
    pub fn append(
        self,
        expr: &Expr,
        variable: &mut Variable,
        suffix: Datum,
        ctx: &EvalContext<'_>,
    ) -> SqlResult<Option<Datum>> {
        let (kind, name) = match self.kind {
            Kind::ConcatText => (self.kind, "textcat"),
            Kind::ConcatDocuments => (self.kind, "jsonb_concat"),
            _ => (Kind::ConcatArrays, "array_cat"),
        };
        let (function, ty) = (procs::by_name(name)[0].id, expr.ty());
        let args = vec![Expr::Param { index: self.slot, ty }, Expr::Const { value: suffix.clone(), ty }];
        Update { kind, ..self }.apply(&Expr::Call { function, args, ty }, variable, &[suffix], ctx)
    }

    /// The arguments of each call, those of the innermost first.
    fn arguments(self, mut expr: &Expr) -> SmallVec<[&[Expr]; 4]> {
        let mut calls: SmallVec<[&[Expr]; 4]> = SmallVec::new();
        while let Expr::Call { args, .. } = expr {
            calls.push(args);
            expr = &args[self.kind.subject()];
        }
        calls.reverse();
        calls
    }

    fn texts<'o>(
        self,
        expr: &Expr,
        operands: &'o [Datum],
        ctx: &EvalContext<'_>,
    ) -> SqlResult<SmallVec<[Cow<'o, str>; 4]>> {
        let mut texts = SmallVec::new();
        for (args, operand) in self.arguments(expr).into_iter().zip(operands) {
            let call = Call { ctx, types: ArgTypes::Exprs(args), result: SqlType::TEXT };
            texts.push(match operand {
                Datum::Text(text) if args[1].ty().base() == SqlType::TEXT => Cow::Borrowed(&**text),
                other => Cow::Owned(scalar::as_text(&call, 1, other)?),
            });
        }
        Ok(texts)
    }

    fn change_document(self, variable: &mut Variable, operands: &[Datum]) -> SqlResult<bool> {
        // The path counts too, because its last step may become a key. Two scalars also need a new array.
        let sizes = operands.iter().map(|operand| operand.checked_size(0).ok());
        let Some(bytes) = sizes.sum::<Option<usize>>() else { return Ok(false) };
        let Some(Datum::Jsonb(document)) = variable.with_room_for(bytes + types::size::PART_BYTES) else {
            return Ok(false);
        };
        let document = Arc::make_mut(document);
        match (self.kind, operands) {
            (Kind::ConcatDocuments, [Datum::Jsonb(new)]) if new.fits_at_depth(1) => {
                json_change::concatenate(document, new)?
            }
            (Kind::DeleteKey, [Datum::Text(key)]) => json_change::delete_key(document, key)?,
            (Kind::DeletePath, [Datum::Array(path)]) => json_change::delete_path(document, path)?,
            (kind, [Datum::Array(path), Datum::Jsonb(new), Datum::Bool(option)])
                if new.fits_at_depth(path.elements.len()) =>
            {
                let change = if kind == Kind::SetPath { json_change::set } else { json_change::insert };
                change(document, path, new, *option)?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// The general path, without evaluating the operands again.
    fn compute(self, expr: &Expr, old: &Datum, operands: &[Datum], ctx: &EvalContext<'_>) -> SqlResult<Datum> {
        let Expr::Call { function, args, ty } = expr else { return Ok(old.clone()) };
        let (inner, own) = operands.split_at(operands.len() + 1 - args.len());
        let subject = self.compute(&args[self.kind.subject()], old, inner, ctx)?;
        let mut values: Vec<&Datum> = own.iter().collect();
        values.insert(self.kind.subject(), &subject);
        scalar::call(*function, &Call { ctx, types: ArgTypes::Exprs(args), result: *ty }, &values)
    }
}
