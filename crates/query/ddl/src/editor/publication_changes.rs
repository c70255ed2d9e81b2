//! Warns when a statement changes how a table is published that its transaction has already written.
//!
//! PostgreSQL applies a publication to each write as it was at that moment. The versions of a row do not tell which statement
//! made them, so a stream here applies one version of the publication to all of them, and may send more or fewer changes.

use catalog::{Catalog, ColumnId, PublishedAction, StoredExpr};
use sqlstate::{Notice, SqlError, SqlResult};
use types::Oid;

use super::Editor;

/// The actions, the table under whose name they are sent, its column list, and its row filter.
type Rule<'c> = (&'c [PublishedAction], Oid, &'c [ColumnId], Option<&'c StoredExpr>);

impl Editor<'_> {
    pub(super) async fn warn_of_earlier_writes(&self) -> SqlResult<()> {
        let (before, database) = (self.cx.catalog, self.database());
        let publications = before.publications(database);
        if publications.is_empty() {
            return Ok(());
        }
        let mut affected = Vec::new();
        for table in self.tables_with_edited_membership() {
            if self.catalog.table(table.oid).is_some() && self.has_written(table) {
                let is_changed = |name: &&str| rule(before, name, table.oid) != rule(&self.catalog, name, table.oid);
                let names = publications.iter().map(|publication| publication.name.as_str());
                affected.extend(names.filter(is_changed).map(|name| (table, name)));
            }
        }
        if affected.is_empty() {
            return Ok(());
        }
        // No consumer knows a table or a publication that the transaction has created.
        let committed = self.cx.used.cache().at(self.cx.txn.timestamp(), None).await?;
        for (table, name) in affected {
            if committed.table(table.oid).is_some() && committed.publication(database, name).is_some() {
                let message =
                    format!("publication \"{name}\" changes for table \"{}\" after a write to it", table.name);
                let error = SqlError::new(sqlstate::WARNING, message)
                    .with_detail(
                        "One version of the publication applies to all of this transaction's writes to the table.",
                    )
                    .with_hint("Change the publication in a transaction of its own.");
                self.cx.host.notice(Notice { severity: "WARNING", error });
            }
        }
        Ok(())
    }
}

/// `None` if the publication does not include the table.
fn rule<'c>(catalog: &'c Catalog, publication: &str, table: Oid) -> Option<Rule<'c>> {
    let table = catalog.table(table)?;
    let publication = catalog.publication(table.database, publication)?;
    let published = catalog.published(publication, table)?;
    Some((&publication.actions[..], published.table.oid, published.columns, published.filter))
}
