//! Converts an older feed when its job starts. Cluster version 8 adds its row types, and version 9 the names of its columns.

use catalog::{Catalog, DescriptorKind, Table};
use jobs::Job;
use keyspace::Timestamp;
use sqlstate::SqlResult;

use super::definition::{Attributes, Feed, FeedTable};
use super::row_types::attributes_of;
use crate::service::Service;

/// The feed with the row types and names that it lacks. The history before `position` may be gone.
pub(super) async fn completed(feed: &Feed, service: &Service, job: &Job, position: Timestamp) -> SqlResult<Feed> {
    // A feed that starts in the past is still bound when it is created.
    let bound_at = Timestamp(feed.start).max(Timestamp::new(job.created_ms, 0));
    let (catalog, mut feed) = (service.catalog_at(bound_at.max(position)).await?, feed.clone());
    for table in feed.tables.iter_mut().filter(|table| table.row_types.is_empty()) {
        record_row_types(table, &catalog, bound_at);
    }
    feed.tables.iter_mut().filter(|table| table.names.is_empty()).for_each(|table| table.record_names(&catalog));
    Ok(feed)
}

/// The expressions of `table` were bound at `bound_at`, and `catalog` may be a later one.
fn record_row_types(table: &mut FeedTable, catalog: &Catalog, bound_at: Timestamp) {
    table.record_attributes(catalog, |relation| {
        let written = catalog.get(DescriptorKind::Relation, relation.oid).map(|(committed, _)| committed);
        let is_altered = written.is_some_and(|committed| committed > bound_at);
        if is_altered { leading_attributes(relation) } else { attributes_of(relation) }
    });
}

/// The attributes that have always had their positions. The catalog does not record when the others have moved.
fn leading_attributes(relation: &Table) -> Attributes {
    let leading = relation.columns.iter().filter(|field| !field.hidden).take_while(|field| !field.dropped);
    Attributes { ids: leading.map(|field| field.id.0).collect(), is_partial: true }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use catalog::{Descriptor, testing};
    use functions::Expr;
    use types::{Oid, SqlType};

    use super::*;

    /// The position that an upgraded feed reads for a field of the type `(a, b, c)`, which lost `b` at timestamp 5.
    fn position_after_upgrade(index: usize, bound_at: u64) -> Option<usize> {
        let mut relation =
            testing::table(Oid(16_400), Oid(2200), "triple", &["a", "b", "c"].map(|it| (it, SqlType::INT4)));
        relation.columns[1].dropped = true;
        let row = Expr::Column { index: 0, ty: relation.row_type().expect("a table has a row type").into() };
        let mut catalog = Catalog::default();
        catalog.put(Timestamp(5), Descriptor::Relation(Arc::new(relation)));

        let mut field = Expr::Field { arg: Box::new(row), index, ty: SqlType::INT4 };
        let mut followed = FeedTable { filter: Some(field.encode()), ..FeedTable::default() };
        record_row_types(&mut followed, &catalog, Timestamp(bound_at));
        let fits = followed.follow_row_types(&mut field, &catalog);
        let Expr::Field { index, .. } = field else { unreachable!("only the position changes") };
        fits.then_some(index)
    }

    #[test]
    fn an_upgraded_feed_reads_only_the_fields_whose_positions_are_certain() {
        assert_eq!([0, 1, 2].map(|index| position_after_upgrade(index, 4)), [Some(0), None, None]);
        assert_eq!([0, 1].map(|index| position_after_upgrade(index, 6)), [Some(0), Some(1)]);
    }
}
