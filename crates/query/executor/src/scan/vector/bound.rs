//! Finds the score beyond which no row meets the conditions on its distance.
//!
//! A condition such as `round((1 - distance)::numeric, 2) >= $2` consists of steps that keep or reverse the order. So it changes its
//! value at one distance at most, which a binary search finds.

use functions::Expr;
use planner::plan::InvertedTerm;
use planner::plan::expression::is_row_free;
use types::modules::bits::Bits;
use types::modules::vector::Vector;
use types::{CastMethod, Datum, SqlType, operators};

use crate::Context;
use crate::eval::may_wait;
use crate::vector_index::Space;

/// A bound is raised by this fraction of itself and by the square of that, because scores are rounded differently from distances.
const TOLERANCE: f32 = 1.0 / 256.0;

/// The binary search is over the hyperbolic sines of the numbers up to this, which are fine near zero and reach 10²⁰.
const EXTENT: f64 = 47.0;
const STEPS: usize = 24;

/// `None` if no condition bounds the distance from `target`.
pub fn score_bound(ctx: &Context, term: &InvertedTerm, target: &Datum, space: Space) -> Option<f32> {
    let bound_of = |test: &Expr| {
        let mut test = Some(test).filter(|test| !may_wait(test))?.clone();
        let mut is_same_target = true;
        test.walk_mut(&mut |part| {
            if let Expr::Call { function, args, .. } = part
                && *function == term.function
                && let [Expr::Const { value: Datum::Null, .. }, operand] = &args[..]
            {
                // A client sends the vector once for each place at which the statement names it.
                is_same_target &= operand.eval(&[], &ctx.eval()).is_ok_and(|value| are_equal(&value, target));
                *part = Expr::Column { index: 0, ty: SqlType::FLOAT8 };
            }
        });
        (is_same_target && is_monotonic(&test)).then(|| first_failing(ctx, &test, space))?
    };
    term.distance_tests.iter().filter_map(bound_of).reduce(f32::min)
}

fn are_equal(a: &Datum, b: &Datum) -> bool {
    a.downcast::<Vector>().zip(b.downcast::<Vector>()).is_some_and(|(a, b)| a.0 == b.0)
        || a.downcast::<Bits>().zip(b.downcast::<Bits>()).is_some_and(|(a, b)| a.0 == b.0)
}

/// Whether the value only rises or only falls with the column, which occurs once.
fn is_monotonic(expr: &Expr) -> bool {
    let operands = expr.children();
    let varying: Vec<usize> = (0..operands.len()).filter(|position| !is_row_free(operands[*position])).collect();
    let [position] = varying[..] else { return matches!(expr, Expr::Column { .. }) };
    let is_step = match expr {
        Expr::Call { function, .. } => match operators::by_function(*function) {
            Some(it) => matches!((it.name, position), ("<" | "<=" | ">" | ">=" | "+" | "-" | "*", _) | ("/", 0)),
            None => position == 0 && functions::by_id(*function).is_some_and(|it| matches!(it.name, "round" | "sqrt")),
        },
        Expr::Cast { method, .. } => *method != CastMethod::InOut,
        Expr::Not(_) | Expr::And(_) | Expr::Or(_) | Expr::Extreme { .. } => true,
        _ => false,
    };
    let is_ordered = matches!(expr.ty().base(), SqlType::FLOAT8 | SqlType::FLOAT4 | SqlType::NUMERIC | SqlType::BOOL);
    is_step && is_ordered && is_monotonic(operands[position])
}

/// A score from which on the test is not true. `None` unless it holds for the lowest scores and not for the highest.
fn first_failing(ctx: &Context, test: &Expr, space: Space) -> Option<f32> {
    let eval = ctx.eval();
    let holds = |at: f64| test.holds(&[Datum::Float8(space.least_distance(at.sinh() as f32))], &eval).ok();
    let (mut low, mut high) = (-EXTENT, EXTENT);
    if holds(high)? || !holds(low)? {
        return None;
    }
    for _ in 0..STEPS {
        let middle = low.midpoint(high);
        (low, high) = if holds(middle)? { (middle, high) } else { (low, middle) };
    }
    let score = high.sinh() as f32;
    Some(score + (score.abs() + TOLERANCE) * TOLERANCE)
}
