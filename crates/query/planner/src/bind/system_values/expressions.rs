//! Follows `ctid` and `xmin` through expressions.

use std::collections::BTreeMap;

use functions::{Expr, SortKey};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, EvalContext, FunctionId, SqlType, Volatility, operators};

use super::origin::Origin;
use crate::plan::deeper;
use crate::plan::expression::{boolean, constant};

/// `checked_ctid(anyelement)`, which returns its argument or fails.
const CHECKED_CTID: FunctionId = FunctionId(9930);

/// `checked_xmin(anyelement)`, which does the same.
const CHECKED_XMIN: FunctionId = FunctionId(9934);

/// `compare_ctids(lesser tid, greater tid)`, which is negative, zero or positive. Either argument may be a bound.
const COMPARE_CTIDS: FunctionId = FunctionId(9933);

/// `ctid_position(tid)`, a `uuid` that ascends in the order of insertion.
const CTID_POSITION: FunctionId = FunctionId(9929);

/// `age(xid)`, which is 0 for the current transaction and 1 for any other.
const XID_AGE: FunctionId = FunctionId(1181);

/// `txid_current` and `pg_current_xact_id`, each also `_if_assigned`.
const TRANSACTION_IDS: [u32; 4] = [2943, 3348, 5059, 5060];

/// `%` and `mod` of `bigint` and of `numeric`, and `&` of `bigint`.
const REMAINDERS: [u32; 5] = [945, 947, 1728, 1729, 1904];

const INT4_LT: FunctionId = FunctionId(66);
const INT4_LE: FunctionId = FunctionId(149);

/// The origins of the columns and the parameter slots that expressions can read.
#[derive(Default)]
pub struct Values {
    pub columns: BTreeMap<usize, Origin>,
    slots: BTreeMap<usize, Origin>,
}

impl Values {
    pub fn of_column(&self, column: usize) -> Origin {
        self.columns.get(&column).cloned().unwrap_or_default()
    }

    pub fn bind(&mut self, slot: usize, value: &mut Expr) -> SqlResult<()> {
        let origin = self.of(value)?;
        self.slots.insert(slot, origin);
        Ok(())
    }

    pub fn of_each<'e>(&mut self, exprs: impl IntoIterator<Item = &'e mut Expr>) -> SqlResult<Vec<Origin>> {
        exprs.into_iter().map(|expr| self.of(expr)).collect()
    }

    /// Checks expressions whose values must owe nothing to an imitation.
    pub fn forbid_in<'e>(&mut self, exprs: impl IntoIterator<Item = &'e mut Expr>) -> SqlResult<()> {
        self.of_each(exprs)?.iter().try_for_each(Origin::forbid)
    }

    pub fn order_by(&mut self, keys: &mut [SortKey]) -> SqlResult<()> {
        for SortKey { expr, .. } in keys {
            match self.of(expr)? {
                origin if origin.has_ctid() && expr.ty().base() == SqlType::TID => *expr = position_of(take(expr)),
                origin => origin.forbid()?,
            }
        }
        Ok(())
    }

    /// Checks an expression, adds the checks that it needs when it runs, and returns the origin of its value.
    pub fn of(&mut self, expr: &mut Expr) -> SqlResult<Origin> {
        deeper(|| match expr {
            Expr::Const { .. } => Ok(Origin::Other),
            Expr::Column { index, .. } => Ok(self.of_column(*index)),
            Expr::Param { index, .. } => Ok(self.slots.get(index).cloned().unwrap_or_default()),
            Expr::Let { slot, value, body, .. } => {
                self.bind(*slot, value)?;
                self.of(body)
            }
            Expr::Row { fields, .. } => self.of_each(fields).map(Origin::Row),
            Expr::Field { arg, index, .. } => Ok(match self.of(arg)? {
                Origin::Row(fields) => fields.into_iter().nth(*index).unwrap_or_default(),
                whole => whole,
            }),
            Expr::IsNull { arg, .. } => self.of(arg).map(|_| Origin::Other),
            Expr::IsDistinct { left, right, .. } => self.test_equality(left, std::slice::from_mut(right)),
            Expr::InList { left, list, .. } => self.test_equality(left, list),
            Expr::AnyAll { left, array, operator, .. } if is_equality(*operator) => {
                self.test_equality(left, std::slice::from_mut(array))
            }
            Expr::NullIf { left, right, .. } => self.equate(left, std::slice::from_mut(right)),
            _ if is_transaction_id(expr) => Ok(Origin::TransactionId),
            Expr::Call { function, args, .. } => self.call(function, args),
            // Only this cast hashes a transaction id as `xmin` does.
            Expr::Cast { arg, ty, .. } if ty.base() == SqlType::XID && arg.ty().base() == SqlType::XID8 => {
                self.of(arg).map(|origin| if origin.is_other() { Origin::Other } else { origin })
            }
            Expr::Cast { ty, .. } if keeps_identity(*ty) => self.of_operands(expr),
            Expr::Collate { .. }
            | Expr::CheckDomain { .. }
            | Expr::Case { .. }
            | Expr::Coalesce { .. }
            | Expr::Array { .. }
            | Expr::Subscript { .. }
            | Expr::Slice { .. }
            | Expr::SetElement { .. }
            | Expr::SetSlice { .. }
            | Expr::SetField { .. } => self.of_operands(expr),
            Expr::Cast { .. }
            | Expr::Routine { .. }
            | Expr::AnyAll { .. }
            | Expr::Extreme { .. }
            | Expr::And(_)
            | Expr::Or(_)
            | Expr::Not(_)
            | Expr::IsBool { .. } => self.of_operands(expr)?.through(None),
        })
    }

    fn of_operands(&mut self, expr: &mut Expr) -> SqlResult<Origin> {
        let mut operands = Vec::new();
        expr.for_each_child_mut(&mut |operand| operands.push(operand));
        self.of_each(operands).map(Origin::of_parts)
    }

    fn call(&mut self, function: &mut FunctionId, args: &mut Vec<Expr>) -> SqlResult<Origin> {
        let symbol = operators::by_function(*function).map_or("", |operator| operator.name);
        let is_ordering = matches!(symbol, "<" | "<=" | ">" | ">=");
        match &mut args[..] {
            [Expr::Call { function: XID_AGE, args: xid, .. }, Expr::Const { value: Datum::Int4(0), .. }]
            | [Expr::Const { value: Datum::Int4(0), .. }, Expr::Call { function: XID_AGE, args: xid, .. }]
                if is_ordering || matches!(symbol, "=" | "<>") =>
            {
                return self.of_each(xid).map(|_| Origin::Other);
            }
            [left, right] if is_equality(*function) => return self.test_equality(left, std::slice::from_mut(right)),
            _ => {}
        }
        let operands = Origin::of_parts(self.of_each(args.iter_mut())?);
        if REMAINDERS.contains(&function.0) && operands.is_other() {
            if operands.has_transaction_id() && args.iter().any(selects_low_half) {
                return Err(misused_id("reducing a transaction id to 32 bits"));
            }
            return Ok(Origin::TransactionId);
        }
        if !(is_ordering && operands.has_ctid() && args[0].ty().base() == SqlType::TID) {
            return operands.through(functions::by_id(*function).map(|entry| entry.name));
        }
        // A strict comparison is the negation of the opposite one, because a bound at the first row must include that row.
        if matches!(symbol, ">=" | "<") {
            args.reverse();
        }
        let order = Expr::Call { function: COMPARE_CTIDS, args: std::mem::take(args), ty: SqlType::INT4 };
        let zero = constant(Datum::Int4(0), SqlType::INT4);
        (*function, *args) =
            if symbol.ends_with('=') { (INT4_LE, vec![order, zero]) } else { (INT4_LT, vec![zero, order]) };
        Ok(Origin::Other)
    }

    fn test_equality(&mut self, left: &mut Expr, others: &mut [Expr]) -> SqlResult<Origin> {
        self.equate(left, others).map(|_| Origin::Other)
    }

    /// Checks a test of whether `left` equals one of `others`. Returns the origin of `left`.
    pub fn equate(&mut self, left: &mut Expr, others: &mut [Expr]) -> SqlResult<Origin> {
        let (of_left, of_others) = (self.of(left)?, self.of_each(others.iter_mut())?);
        for (other, origin) in others.iter_mut().zip(&of_others) {
            if of_left.has_transaction_id() && is_xid(other) || origin.has_transaction_id() && is_xid(left) {
                return Err(misused_id("a comparison of an xid with a transaction id"));
            }
            check_comparand(other, origin, &of_left)?;
        }
        check_comparand(left, &of_left, &Origin::of_parts(of_others))?;
        Ok(of_left)
    }
}

/// Prepares an operand of this `origin` to be tested for equality with a value of the origin `other`.
fn check_comparand(operand: &mut Expr, origin: &Origin, other: &Origin) -> SqlResult<()> {
    if other.is_other() || *origin == Origin::Ctid || matches!(operand, Expr::Const { value: Datum::Null, .. }) {
        return Ok(());
    }
    let ty = operand.ty();
    let scalar = ty.element().unwrap_or(ty).base();
    if !other.has_ctid() {
        if origin.has_transaction_id() {
            return Err(other.refusal());
        }
        if origin.is_other() {
            *operand = Expr::Call { function: CHECKED_XMIN, args: vec![take(operand)], ty };
        }
        return Ok(());
    }
    if scalar == SqlType::TID || scalar.is_string() && !origin.has_ctid() {
        *operand = Expr::Call { function: CHECKED_CTID, args: vec![take(operand)], ty };
    } else if !origin.has_ctid() {
        return Err(other.refusal());
    }
    Ok(())
}

/// Whether this is `age(xid)`. The literal beside it decides whether a comparison is allowed.
pub fn is_xid_age(expr: &Expr) -> bool {
    matches!(expr, Expr::Call { function: XID_AGE, .. })
}

/// Whether the function is an operator that only tests its operands, or their elements, for equality.
pub fn is_equality(function: FunctionId) -> bool {
    operators::by_function(function).is_some_and(|operator| match operator.name {
        "=" | "<>" => true,
        "<@" | "@>" | "&&" => functions::by_id(function).is_some_and(|entry| entry.name.starts_with("array")),
        _ => false,
    })
}

pub fn position_of(ctid: Expr) -> Expr {
    Expr::Call { function: CTID_POSITION, args: vec![ctid], ty: SqlType::UUID }
}

/// Whether a cast to this type keeps different values apart, and takes none of them apart.
fn keeps_identity(ty: SqlType) -> bool {
    use SqlType as T;
    let scalar = ty.element().unwrap_or(ty).base();
    scalar.is_string()
        || scalar.is_row()
        || matches!(scalar, T::TID | T::XID | T::XID8 | T::OID | T::INT4 | T::INT8 | T::NUMERIC | T::JSON | T::JSONB)
}

pub fn is_transaction_id(expr: &Expr) -> bool {
    matches!(expr, Expr::Call { function, .. } if TRANSACTION_IDS.contains(&function.0))
}

/// Whether the value is an `xid`, or is cast from one.
fn is_xid(expr: &Expr) -> bool {
    expr.ty().base() == SqlType::XID || matches!(expr, Expr::Cast { arg, .. } if is_xid(arg))
}

/// Whether the expression is the constant 2^32, or the mask below it.
fn selects_low_half(expr: &Expr) -> bool {
    let has_inputs = expr.any(&mut |node| !matches!(node, Expr::Const { .. } | Expr::Cast { .. } | Expr::Call { .. }));
    if has_inputs || expr.volatility() != Volatility::Immutable {
        return false;
    }
    let number = match expr.eval(&[], &EvalContext::detached()) {
        Ok(Datum::Int8(number)) => Some(number),
        Ok(Datum::Numeric(number)) => number.to_i64().ok(),
        _ => None,
    };
    matches!(number, Some(0xffff_ffff | 0x1_0000_0000))
}

fn misused_id(what: &str) -> SqlError {
    SqlError::not_supported(what)
        .with_detail("An xid such as xmin is a hash of the transaction id, not its low half.")
        .with_hint("Use pg_current_xact_id()::xid.")
}

fn take(expr: &mut Expr) -> Expr {
    std::mem::replace(expr, boolean(false))
}
