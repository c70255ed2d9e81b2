//! The names and definitions of statistics objects. Each function returns `None` for an unknown OID.

use types::Oid;

use super::Deparser;
use super::relation::join;
use crate::descriptor::StatisticsKind;
use crate::quote::quote_ident;

impl Deparser<'_> {
    pub(super) fn statistics_name(self, oid: Oid) -> Option<String> {
        let object = self.catalog.statistics_object(oid)?;
        Some(match self.catalog.is_statistics_visible(self.path, object) {
            true => quote_ident(&object.name),
            false => self.catalog.qualified_name(object.schema, &object.name),
        })
    }

    /// `pg_get_statisticsobjdef`.
    pub fn statistics_definition(self, oid: Oid) -> Option<String> {
        let object = self.catalog.statistics_object(oid)?;
        let mut name = self.catalog.qualified_name(object.schema, &object.name);
        if !object.kinds.is_empty() && object.kinds != StatisticsKind::ALL {
            name += &format!(" ({})", join(object.kinds.iter().map(|kind| kind.name().to_owned())));
        }
        let table = self.relation_name(self.catalog.table(object.table)?);
        Some(format!("CREATE STATISTICS {name} ON {} FROM {table}", self.statistics_keys(oid)?))
    }

    /// `pg_get_statisticsobjdef_columns`.
    pub fn statistics_keys(self, oid: Oid) -> Option<String> {
        let object = self.catalog.statistics_object(oid)?;
        let table = self.catalog.table(object.table)?;
        let columns = object.columns.iter().filter_map(|id| table.column(*id)).map(|column| quote_ident(&column.name));
        Some(join(columns.chain(object.expressions.iter().map(|expr| self.pretty(true).key_expression(expr, table)))))
    }

    /// `pg_get_statisticsobjdef_expressions`; also `None` if there are no expressions.
    pub fn statistics_expressions(self, oid: Oid) -> Option<Vec<String>> {
        let object = self.catalog.statistics_object(oid).filter(|object| !object.expressions.is_empty())?;
        let table = self.catalog.table(object.table)?;
        Some(object.expressions.iter().map(|expr| self.expression(expr, table)).collect())
    }
}
