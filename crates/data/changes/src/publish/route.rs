//! How a set of publications sends the changes of one table.

use catalog::{Catalog, ColumnDescriptor, PublicationDescriptor, Published, PublishedAction, Table};
use functions::Expr;
use sqlstate::{SqlError, SqlResult};
use types::{EvalContext, Row};

pub(super) struct Route {
    /// The table under whose name the changes are sent.
    pub target: Table,
    pub columns: Vec<SentColumn>,
    /// For each publication, its actions and its filter over the rows of the changed table.
    rules: Vec<(Vec<PublishedAction>, Option<Expr>)>,
}

pub(super) struct SentColumn {
    /// A column of the target.
    pub column: ColumnDescriptor,
    /// Its position in the rows of the changed table.
    pub position: usize,
    /// It is part of the replica identity.
    pub is_key: bool,
    /// An old row has its value, because it is part of the replica identity of the target or of the changed table.
    pub is_in_old_row: bool,
}

impl Route {
    /// `None` if no publication includes the table. If they name different ancestors, the topmost one decides the name, the
    /// columns and the filters. As in PostgreSQL, a row action that only the other publications have is sent without a filter.
    pub fn new(catalog: &Catalog, publications: &[&PublicationDescriptor], table: &Table) -> SqlResult<Option<Route>> {
        let publications = publications.iter().filter(|it| it.via_root || table.stores_rows());
        let mut found: Vec<(&PublicationDescriptor, Published<'_>)> =
            publications.filter_map(|it| Some((*it, catalog.published(it, table)?))).collect();
        let Some(top) = found.iter().map(|(_, published)| *published).max_by_key(|published| published.level) else {
            return Ok(None);
        };
        let mut unfiltered: Vec<PublishedAction> = found.iter().flat_map(|(it, _)| &it.actions).copied().collect();
        found.retain(|(_, published)| published.level == top.level);
        unfiltered.retain(|action| {
            *action != PublishedAction::Truncate && !found.iter().any(|(it, _)| it.actions.contains(action))
        });
        if found.iter().any(|(_, published)| !published.sent_columns().eq(top.sent_columns())) {
            let name = format!("{}.{}", catalog.schema_name(top.table.schema), top.table.name);
            let message = format!("cannot use different column lists for table \"{name}\" in different publications");
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        let find = |name: &str| table.visible_columns().enumerate().find(|(_, own)| own.name == name);
        let sent = |column: &ColumnDescriptor| {
            let (position, own) = find(&column.name)?;
            let is_key = top.table.identifies_by(column.id) || !top.table.has_identity() && table.identifies_by(own.id);
            let is_in_old_row = is_key || table.identifies_by(own.id);
            Some(SentColumn { column: column.clone(), position, is_key, is_in_old_row })
        };
        let rule = |(publication, published): &(&PublicationDescriptor, Published<'_>)| {
            let filter = published.filter.map(|it| it.over(|id| Some(find(&top.table.column(id)?.name)?.0)));
            let mut filter = filter.transpose()?;
            filter.iter_mut().try_for_each(|filter| table.expand_virtual_columns(filter, 0))?;
            Ok((publication.actions.clone(), filter))
        };
        let rules = found.iter().map(rule).chain([Ok((unfiltered, None))]).collect::<SqlResult<_>>()?;
        Ok(Some(Route { target: top.table.clone(), columns: top.sent_columns().filter_map(sent).collect(), rules }))
    }

    /// True if both routes, which must have the same target, mark the same columns as its replica identity.
    pub fn has_same_key(&self, other: &Route) -> bool {
        self.columns.iter().map(|it| it.is_key).eq(other.columns.iter().map(|it| it.is_key))
    }

    pub fn publishes(&self, action: PublishedAction) -> bool {
        self.rules.iter().any(|(actions, _)| actions.contains(&action))
    }

    /// True if a publication of this action includes the row.
    pub fn includes(&self, action: PublishedAction, row: &Row, ctx: &EvalContext<'_>) -> SqlResult<bool> {
        for (_, filter) in self.rules.iter().filter(|(actions, _)| actions.contains(&action)) {
            if filter.as_ref().map_or(Ok(Some(true)), |filter| filter.eval_bool(row, ctx))? == Some(true) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
