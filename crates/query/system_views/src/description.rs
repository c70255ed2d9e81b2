//! Comments on objects: `pg_description`, `pg_shdescription`, and the functions that read them.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use catalog::{Catalog, CommentDescriptor, ObjectId};
use types::{Oid, Row, SqlType};

use crate::address::{Address, class};
use crate::row::row;
use crate::selection::Selection;
use crate::{VirtualContext, fixed};

/// The comments on built-in objects by OID, each with its system catalog.
static BUILT_IN: LazyLock<BTreeMap<Oid, (Oid, &'static str)>> =
    LazyLock::new(|| fixed::descriptions().map(|(object, class, text)| (object, (class, text))).collect());

/// The system catalog that lists an object of this database.
fn class_of(catalog: &Catalog, database: Oid, oid: Oid) -> Option<Oid> {
    let object = catalog.object(oid).filter(|object| catalog.database_of(*object) == Some(database))?;
    // A composite type is in both catalogs, under different OIDs.
    Some(match (object, SqlType::from(oid).user_id()) {
        (_, Some(_)) => class::TYPE,
        (ObjectId::Relation(_), None) => class::RELATION,
        (object, None) => Address::of(catalog, object).class,
    })
}

/// The system catalog that lists an object shared by all databases.
fn shared_class_of(catalog: &Catalog, object: Oid) -> Option<Oid> {
    let database = catalog.database_by_oid(object).map(|_| class::DATABASE);
    database.or_else(|| catalog.role_by_oid(object).map(|_| class::ROLE))
}

/// The comment on an object of this database, or on its column `sub`, with the system catalog that lists the object.
pub fn description(catalog: &Catalog, database: Oid, object: Oid, sub: i16) -> Option<(Oid, &str)> {
    let stored = catalog.comment(object, sub).and_then(|text| Some((class_of(catalog, database, object)?, text)));
    stored.or_else(|| built_in_description(catalog, database, object).filter(|_| sub == 0))
}

/// The comment on a built-in object. COMMENT ON stores it with that of the database, under the object's OID in place of a column
/// number. An empty text there has removed it.
fn built_in_description(catalog: &Catalog, database: Oid, object: Oid) -> Option<(Oid, &str)> {
    let (class, default) = BUILT_IN.get(&object).copied()?;
    let stored = i16::try_from(object.0).ok().and_then(|sub| catalog.comment(database, sub));
    let text = stored.unwrap_or(default);
    (!text.is_empty()).then_some((class, text))
}

/// The comment on a database or role, with the system catalog that lists the object.
pub fn shared_description(catalog: &Catalog, object: Oid) -> Option<(Oid, &str)> {
    shared_class_of(catalog, object).zip(catalog.comment(object, 0))
}

fn comments<'a>(cx: &VirtualContext<'a>, selection: &Selection<'_>) -> Vec<&'a CommentDescriptor> {
    match selection.oids("objoid") {
        Some(oids) => oids.iter().filter_map(|oid| cx.catalog.comments_on(*oid)).map(|comment| &**comment).collect(),
        None => cx.catalog.comments().into_iter().map(|comment| &**comment).collect(),
    }
}

pub(super) fn rows(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |object: Oid, class: Oid, sub: i16, text: &str| {
        row! { selection; objoid: object, classoid: class, objsubid: i32::from(sub), description: text }
    };
    let wanted = selection.oids("objoid").map_or_else(|| BUILT_IN.keys().copied().collect(), <[Oid]>::to_vec);
    let built_in = wanted.into_iter().filter_map(|object| {
        let (class, text) = built_in_description(cx.catalog, cx.database(), object)?;
        Some(make(object, class, 0, text))
    });
    let mut rows: Vec<Row> = built_in.collect();
    for comment in comments(cx, selection) {
        let Some(class) = class_of(cx.catalog, cx.database(), comment.object) else { continue };
        rows.extend(comment.texts.iter().map(|(sub, text)| make(comment.object, class, *sub, text)));
    }
    rows
}

pub(super) fn shared_rows(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |comment: &CommentDescriptor| {
        let (class, text) = shared_description(cx.catalog, comment.object)?;
        Some(row! { selection; objoid: comment.object, classoid: class, description: text })
    };
    comments(cx, selection).into_iter().filter_map(make).collect()
}
