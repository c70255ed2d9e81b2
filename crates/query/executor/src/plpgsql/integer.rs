//! Integer arithmetic and comparisons over variables, which most counters and loop conditions consist of.
//!
//! They are computed without copying variables or calling functions. NULL, overflow and division by zero are left to the
//! general evaluator, which also reports the errors.

use functions::Expr;
use syntax::plpgsql::ast::VariableId;
use types::{Datum, SqlType};

use super::frame::Frame;

#[derive(Clone)]
pub(super) struct IntegerExpression {
    root: Node,
    to_datum: fn(i64) -> Datum,
}

#[derive(Clone)]
enum Node {
    Constant(i64),
    Variable(VariableId),
    Operation { apply: Operation, is_int4: bool, operands: Box<[Node; 2]> },
}

/// A comparison gives 0 or 1.
type Operation = fn(i64, i64) -> Option<i64>;

impl IntegerExpression {
    /// `None` unless `expr` is such an expression. `variables` has the variable of each parameter slot.
    pub fn compile(expr: &Expr, variables: &[VariableId]) -> Option<IntegerExpression> {
        let to_datum: fn(i64) -> Datum = match expr.ty() {
            SqlType::INT4 => |value| Datum::Int4(value as i32),
            SqlType::INT8 => Datum::Int8,
            SqlType::BOOL if matches!(expr, Expr::Call { .. }) => |value| Datum::Bool(value != 0),
            _ => return None,
        };
        Some(IntegerExpression { root: Node::compile(expr, variables)?, to_datum })
    }

    #[inline]
    pub fn evaluate(&self, frame: &Frame) -> Option<Datum> {
        self.root.evaluate(frame).map(self.to_datum)
    }
}

impl Node {
    fn compile(expr: &Expr, variables: &[VariableId]) -> Option<Node> {
        match expr {
            Expr::Const { value, .. } => integer(value).map(Node::Constant),
            Expr::Param { index, ty: SqlType::INT4 | SqlType::INT8 } => {
                variables.get(*index).copied().map(Node::Variable)
            }
            Expr::Cast { arg, ty: SqlType::INT8, .. } if arg.ty() == SqlType::INT4 => Node::compile(arg, variables),
            Expr::Call { function, args, ty } => {
                let [left, right] = &args[..] else { return None };
                let apply = operation(functions::by_id(*function)?.source)?;
                let operands = Box::new([Node::compile(left, variables)?, Node::compile(right, variables)?]);
                Some(Node::Operation { apply, is_int4: *ty == SqlType::INT4, operands })
            }
            _ => None,
        }
    }

    fn evaluate(&self, frame: &Frame) -> Option<i64> {
        match self {
            Node::Constant(value) => Some(*value),
            Node::Variable(id) => integer(frame.datum(*id)),
            Node::Operation { apply, is_int4, operands } => {
                let value = apply(operands[0].evaluate(frame)?, operands[1].evaluate(frame)?)?;
                (!is_int4 || i32::try_from(value).is_ok()).then_some(value)
            }
        }
    }
}

fn integer(datum: &Datum) -> Option<i64> {
    match datum {
        Datum::Int4(value) => Some(i64::from(*value)),
        Datum::Int8(value) => Some(*value),
        _ => None,
    }
}

/// The operation of a built-in function such as `int84pl`.
fn operation(source: &str) -> Option<Operation> {
    Some(match source.strip_prefix("int")?.trim_start_matches(['4', '8']) {
        "pl" => i64::checked_add,
        "mi" => i64::checked_sub,
        "mul" => i64::checked_mul,
        "div" => i64::checked_div,
        "mod" => i64::checked_rem,
        "eq" => |a, b| Some(i64::from(a == b)),
        "ne" => |a, b| Some(i64::from(a != b)),
        "lt" => |a, b| Some(i64::from(a < b)),
        "le" => |a, b| Some(i64::from(a <= b)),
        "gt" => |a, b| Some(i64::from(a > b)),
        "ge" => |a, b| Some(i64::from(a >= b)),
        _ => return None,
    })
}
