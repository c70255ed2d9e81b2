//! Evaluates expressions over a selection of a block's rows.
//!
//! Each part of an expression is evaluated for the rows for which [`Expr::eval`] would evaluate it. So an evaluation fails
//! exactly if that fails for one of the rows, though not always with the error of the first. Expressions must not be volatile.

use functions::Expr;
use smallvec::SmallVec;
use sqlstate::{SqlError, SqlResult};
use types::word::Kind;
use types::{CastMethod, Datum, EvalContext, FunctionId, SqlType, operators};

use crate::json_field::{self, JsonField};
use crate::pattern::TextPattern;
use crate::{Block, RowIndex, Vector, Words, selected};

/// Deeper parts of an expression are evaluated row by row, which bounds the stack and the number of live vectors.
const DEPTH_MAX: u32 = 24;

#[derive(Clone, Copy)]
pub(crate) struct Evaluator<'a> {
    pub block: &'a Block,
    pub ctx: &'a EvalContext<'a>,
    depth: u32,
    /// A vector of separate values ends with the one that brings it to this size.
    bytes_max: usize,
}

impl<'a> Evaluator<'a> {
    pub fn new(block: &'a Block, ctx: &'a EvalContext<'a>) -> Evaluator<'a> {
        Evaluator { block, ctx, depth: 0, bytes_max: usize::MAX }
    }

    /// The values for the leading rows that have about `bytes_max` of them, and the count of these rows. It is at least one.
    pub fn leading_values(self, expr: &Expr, rows: &[RowIndex], bytes_max: usize) -> SqlResult<(Vector, usize)> {
        let vector = Evaluator { bytes_max, ..self }.values(expr, rows)?;
        let fitting = |values: &[Datum]| bytes_max / values.iter().map(Datum::heap_bytes).fold(1, usize::max);
        let count = match &vector {
            Vector::Words(_) => rows.len(),
            Vector::Constant(value) => fitting(std::slice::from_ref(value)),
            Vector::Dictionary { values, .. } => fitting(values),
            Vector::Values(values) => values.len(),
        };
        Ok((vector, count.clamp(1, rows.len())))
    }

    pub fn values(self, expr: &Expr, rows: &[RowIndex]) -> SqlResult<Vector> {
        match without_relabelling(expr) {
            Expr::Const { value, .. } => return Ok(Vector::Constant(value.clone())),
            Expr::Column { index, .. } if self.block.columns[*index].encoded().is_some() => {
                return self.each_row(rows, |row| Ok(self.block.columns[*index].get(row)?));
            }
            Expr::Column { index, .. } => return Ok(self.block.columns[*index].gather(rows)?),
            _ => {}
        }
        let columns = columns_of(expr);
        if let Some(vector) = self.by_dictionary(expr, &columns, rows) {
            return Ok(vector);
        }
        let operands = Evaluator { depth: self.depth + 1, ..self };
        if self.depth < DEPTH_MAX
            && let Some(words) = operands.by_words(expr, rows)?
        {
            return Ok(Vector::Words(words));
        }
        match JsonField::split(expr, self.block) {
            Some((fields, rest)) => self.row_by_row(&rest, &columns_of(&rest), &fields, rows),
            None => self.row_by_row(expr, &columns, &[], rows),
        }
    }

    /// The rows for which a condition [holds](Expr::holds).
    pub fn filter(self, condition: &Expr, rows: &[RowIndex]) -> SqlResult<Vec<RowIndex>> {
        let mut passed = rows.to_vec();
        for term in condition.filter_terms() {
            if passed.is_empty() {
                break;
            }
            passed = self.truth(term, &passed)?.select(&passed, |word| word != 0);
        }
        Ok(passed)
    }

    pub fn truth(self, condition: &Expr, rows: &[RowIndex]) -> SqlResult<Words> {
        match self.values(condition, rows)?.into_words(rows.len()) {
            Ok(words) if words.kind == Kind::Bool => Ok(words),
            Err(vector) if (0..rows.len()).all(|index| vector.get(index).is_null()) => {
                Ok(Words { nulls: Some(vec![true; rows.len()]), ..Words::repeat(Kind::Bool, 0, rows.len()) })
            }
            _ => Err(SqlError::new(sqlstate::INTERNAL_ERROR, "a condition has a value that is not a boolean")),
        }
    }

    fn words(self, expr: &Expr, rows: &[RowIndex]) -> SqlResult<Option<Words>> {
        if !Kind::serves(expr.ty()) {
            return Ok(None);
        }
        // A value on the heap is no word, so the evaluation can end at the first one.
        Ok(match (Evaluator { bytes_max: 1, ..self }).values(expr, rows)? {
            Vector::Values(values) if values.len() < rows.len() => None,
            vector => vector.into_words(rows.len()).ok(),
        })
    }

    /// Evaluates an expression over one column once for each of its distinct values. `None` if that fails, since the
    /// value may not be among the selected ones, or if the results are too large.
    fn by_dictionary(self, expr: &Expr, columns: &[usize], rows: &[RowIndex]) -> Option<Vector> {
        let [column] = columns else { return None };
        let (values, codes) =
            self.block.columns[*column].dictionary().filter(|(values, _)| values.len() <= rows.len())?;
        let (mut row, mut bytes_left) = (vec![Datum::Null; column + 1], self.bytes_max);
        let result = |value: &Datum| {
            row[*column] = value.clone();
            let result = expr.eval(&row, self.ctx).ok()?;
            bytes_left = bytes_left.checked_sub(result.heap_bytes())?;
            Some(result)
        };
        let values = values.iter().map(result).collect::<Option<_>>()?;
        Some(Vector::Dictionary { values, codes: rows.iter().map(|row| codes[usize::from(*row)]).collect() })
    }

    /// `None` if no typed loop applies.
    fn by_words(self, expr: &Expr, rows: &[RowIndex]) -> SqlResult<Option<Words>> {
        Ok(match expr {
            Expr::And(terms) => Some(self.connective(terms, false, rows)?),
            Expr::Or(terms) => Some(self.connective(terms, true, rows)?),
            Expr::Not(arg) => Some(self.truth(arg, rows)?.negated_if(true)),
            Expr::IsNull { arg, negated } => self.words(arg, rows)?.map(|words| words.are_null().negated_if(*negated)),
            Expr::Cast { arg, method: CastMethod::Function, ty, .. } if Kind::serves(*ty) => {
                self.words(arg, rows)?.and_then(|words| words.cast(*ty))
            }
            Expr::Cast { arg, method: CastMethod::InOut, ty, .. }
                if matches!(ty.base(), SqlType::INT2 | SqlType::INT4 | SqlType::INT8) =>
            {
                json_field::integers(arg, self.block, rows).and_then(|words| words.cast(*ty))
            }
            Expr::InList { left, list, equals, negated } if operator_name(*equals) == Some("=") => {
                let constants: Option<Vec<&Datum>> = list.iter().map(constant).collect();
                let Some(constants) = constants else { return Ok(None) };
                let found = self.words(left, rows)?.and_then(|words| words.is_in(constants.into_iter()));
                found.map(|found| found.negated_if(*negated))
            }
            Expr::Call { function, args, ty } => match &args[..] {
                [left, right] => self.binary(*function, left, right, *ty, rows)?,
                _ => None,
            },
            _ => None,
        })
    }

    fn binary(
        self,
        function: FunctionId,
        left: &Expr,
        right: &Expr,
        ty: SqlType,
        rows: &[RowIndex],
    ) -> SqlResult<Option<Words>> {
        if let Expr::Column { index, .. } = without_relabelling(left)
            && let Some(texts) = self.block.columns[*index].encoded()
            && let Some(pattern) = TextPattern::of(function, left, right)
        {
            return Ok(pattern.test(texts, rows));
        }
        let Some(operator) = operator_name(function).filter(|_| Kind::serves(right.ty())) else { return Ok(None) };
        let Some(left) = self.words(left, rows)? else { return Ok(None) };
        Ok(self.words(right, rows)?.and_then(|right| left.apply(operator, right, ty)))
    }

    /// AND, for which false is decisive, or OR.
    fn connective(self, terms: &[Expr], decisive: bool, rows: &[RowIndex]) -> SqlResult<Words> {
        let (undecided, unknown) = self.undecided(terms, decisive, rows)?;
        let mut of_block = Words::repeat(Kind::Bool, i64::from(decisive), self.block.len);
        undecided.iter().for_each(|row| of_block.values[usize::from(*row)] = i64::from(!decisive));
        of_block.nulls = unknown.map(|unknown| {
            unknown
                .iter()
                .zip(&of_block.values)
                .map(|(unknown, word)| *unknown && *word != i64::from(decisive))
                .collect()
        });
        Ok(of_block.gather(rows))
    }

    /// The rows for which no term is `decisive`, and for each row of the block whether a term was NULL for it.
    fn undecided(
        self,
        terms: &[Expr],
        decisive: bool,
        rows: &[RowIndex],
    ) -> SqlResult<(Vec<RowIndex>, Option<Vec<bool>>)> {
        let (mut rows, mut unknown) = (rows.to_vec(), None);
        for term in terms {
            if rows.is_empty() {
                break;
            }
            let truth = self.truth(term, &rows)?;
            let is_open = truth.values.iter().map(|word| *word != i64::from(decisive));
            rows = match &truth.nulls {
                None => selected(&rows, is_open),
                Some(nulls) => {
                    let unknown = unknown.get_or_insert_with(|| vec![false; self.block.len]);
                    rows.iter().zip(nulls).for_each(|(row, null)| unknown[usize::from(*row)] |= *null);
                    selected(&rows, is_open.zip(nulls).map(|(is_open, null)| is_open | *null))
                }
            };
        }
        Ok((rows, unknown))
    }

    /// `fields` count as columns after those of the block.
    fn row_by_row(
        self,
        expr: &Expr,
        columns: &[usize],
        fields: &[JsonField<'_>],
        rows: &[RowIndex],
    ) -> SqlResult<Vector> {
        let width = self.block.columns.len();
        let mut values = vec![Datum::Null; width + fields.len()];
        self.each_row(rows, |row| {
            for column in columns {
                values[*column] = match self.block.columns.get(*column) {
                    Some(stored) => stored.get(row)?,
                    None => fields[*column - width].value(row, self.ctx)?,
                };
            }
            expr.eval(&values, self.ctx)
        })
    }

    fn each_row(self, rows: &[RowIndex], mut value: impl FnMut(RowIndex) -> SqlResult<Datum>) -> SqlResult<Vector> {
        let (mut results, mut bytes) = (Vec::with_capacity(rows.len()), 0);
        for row in rows {
            let result = value(*row)?;
            bytes += result.heap_bytes();
            results.push(result);
            if bytes >= self.bytes_max {
                break;
            }
        }
        Ok(Vector::Values(results))
    }
}

fn operator_name(function: FunctionId) -> Option<&'static str> {
    operators::by_function(function).filter(|operator| operator.extension.is_none()).map(|operator| operator.name)
}

fn constant(expr: &Expr) -> Option<&Datum> {
    if let Expr::Const { value, ty } = expr { Kind::serves(*ty).then_some(value) } else { None }
}

/// Skips a cast of varchar to text, which changes no value.
fn without_relabelling(expr: &Expr) -> &Expr {
    match expr {
        Expr::Cast { arg, method: CastMethod::Relabel, ty, .. }
            if ty.base() == SqlType::TEXT && arg.ty().base() == SqlType::VARCHAR =>
        {
            arg
        }
        _ => expr,
    }
}

/// The distinct columns that an expression reads.
fn columns_of(expr: &Expr) -> SmallVec<[usize; 4]> {
    let mut columns = SmallVec::new();
    expr.walk(&mut |node| match node {
        Expr::Column { index, .. } if !columns.contains(index) => columns.push(*index),
        _ => {}
    });
    columns
}
