//! The option DEFAULT of COPY FROM. The fields of each line are then followed by flags that tell which of them were the marker.

use catalog::{Catalog, SearchPath, Table};
use executor::{Batch, Context};
use functions::Expr;
use sqlstate::SqlResult;
use types::Datum;

use crate::columns::Column;
use crate::fields::bad_format;

/// The name of each copied column, and its default if it has one.
pub(crate) struct Defaults(Vec<(String, Option<Expr>)>);

impl Defaults {
    pub fn of(catalog: &Catalog, path: &SearchPath, table: &Table, columns: &[Column]) -> SqlResult<Defaults> {
        let mut defaults = Vec::new();
        for column in columns.iter().filter_map(|column| table.column_named(column.name.as_str())) {
            let exists = column.default.is_some()
                || catalog.domain_chain(column.declared_type().oid).any(|(_, domain)| domain.default.is_some());
            defaults.push((
                column.name.clone(),
                exists.then(|| planner::bind::column_default(catalog, path, column)).transpose()?,
            ));
        }
        Ok(Defaults(defaults))
    }

    /// Fills in the flagged fields, and removes the flags.
    pub async fn fill(&self, ctx: &Context, lines: Batch) -> SqlResult<Batch> {
        let mut filled = Batch::default();
        for mut line in lines.into_rows() {
            for (position, flag) in line.split_off(self.0.len()).into_iter().enumerate() {
                match (flag, &self.0[position]) {
                    (Datum::Bool(true), (_, Some(default))) => {
                        line[position] = ctx.compute(std::slice::from_ref(default), &[]).await?.remove(0)
                    }
                    (Datum::Bool(true), (name, None)) => {
                        return Err(bad_format("unexpected default marker in COPY data")
                            .with_detail(format!("Column \"{name}\" has no default value.")));
                    }
                    _ => {}
                }
            }
            filled.push(line);
        }
        Ok(filled)
    }
}
