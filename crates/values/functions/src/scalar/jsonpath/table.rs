//! The rows of JSON_TABLE: the items of each path, outer-joined to the union of the rows of its nested paths.

use sqlstate::{SqlError, SqlResult};
use types::convert::FromDatum;
use types::modules::jsonpath::JsonPath;
use types::{Datum, EvalContext, Jsonb, Row};

use super::execute::{Evaluation, Variables, is_suppressible};
use super::query::passed;
use crate::native::{Call, Rows};
use crate::sql_json::{Behavior, Form};

/// [`crate::sql_json`] describes the arguments and the columns.
pub(super) fn rows(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Rows> {
    let malformed = || SqlError::not_supported("a direct call of sql_json_table");
    let [form, document, Datum::Int4(count), others @ ..] = args else { return Err(malformed()) };
    let (pairs, variables) = others.split_at_checked(2 * *count as usize).ok_or_else(malformed)?;
    let mut paths = Vec::new();
    for pair in pairs.chunks_exact(2) {
        paths.push((i32::from_datum(pair[0])?, <&JsonPath>::from_datum(pair[1])?));
    }
    let items = passed(call, variables, args.len() - variables.len())?;
    let raises = Form::decode(form).ok_or_else(malformed)?.behaviors[1] == Behavior::Error;
    let table = Table { paths, variables: Variables::Passed(&items), raises, ctx: call.ctx };

    let (mut row, mut rows) = (vec![Datum::Null; pairs.len()], Vec::new());
    row.extend(variables.chunks_exact(2).map(|pair| pair[1].clone()));
    if let Datum::Jsonb(document) = document {
        table.expand(-1, document, &mut row, &mut rows)?;
    }
    Ok(crate::native::rows(rows))
}

struct Table<'a> {
    /// Each path with the number of its parent, which is -1 for the first.
    paths: Vec<(i32, &'a JsonPath)>,
    variables: Variables<'a>,
    /// ERROR ON ERROR.
    raises: bool,
    ctx: &'a EvalContext<'a>,
}

impl Table<'_> {
    /// Appends the rows of the paths below `parent`. `row` has the items of that path and of those above it.
    fn expand(&self, parent: i32, document: &Jsonb, row: &mut Row, rows: &mut Vec<Row>) -> SqlResult<()> {
        for (number, (_, path)) in self.paths.iter().enumerate().filter(|(_, (above, _))| *above == parent) {
            let mut items = Vec::new();
            match Evaluation::run(path, document, self.variables, true, self.ctx, &mut items) {
                Err(error) if !self.raises && is_suppressible(&error) => continue,
                outcome => outcome?,
            }
            for (item, ordinal) in items.into_iter().zip(1..) {
                interrupt::checkpoint();
                let (item, before) = (item.into_json(self.ctx)?, rows.len());
                (row[2 * number], row[2 * number + 1]) = (Datum::Jsonb(item.clone().into()), Datum::Int4(ordinal));
                stacker::maybe_grow(256 << 10, 2 << 20, || self.expand(number as i32, &item, row, rows))?;
                if rows.len() == before {
                    rows.push(row.clone());
                }
            }
            row[2 * number..][..2].fill(Datum::Null);
        }
        Ok(())
    }
}
