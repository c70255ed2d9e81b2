//! `pg_collation`.

use std::sync::OnceLock;

use catalog::CollationDescriptor;
use catalog::builtin::{PG_CATALOG, ROOT};
use catalog::virtual_relations::VirtualRelation;
use types::{Collation, Oid, Row};

use crate::VirtualContext;
use crate::database::UTF8;
use crate::row::{Fixed, row};
use crate::selection::Selection;

/// `collencoding` of a collation that works with every encoding.
const ANY_ENCODING: i32 = -1;

pub(super) fn rows(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    // One for each layout and version.
    static BUILT_IN: [[OnceLock<Fixed>; 2]; 2] = [const { [OnceLock::new(), OnceLock::new()] }; 2];
    let (relation, version) = (selection.relation, cx.catalog.order_version(cx.database()));
    let built_in = || Fixed::new(built_ins(cx).map(|collation| one(relation, &describe(collation))).collect());
    let mut rows = BUILT_IN[relation.since as usize][version as usize].get_or_init(built_in).rows(selection);
    rows.extend(cx.catalog.collations(cx.database()).into_iter().map(|collation| one(relation, collation)));
    rows
}

fn built_ins(cx: &VirtualContext<'_>) -> impl Iterator<Item = Collation> + use<> {
    let version = cx.catalog.order_version(cx.database());
    Collation::all().map(move |collation| collation.in_version(version))
}

/// The schema and name of a collation; `None` if it does not exist.
pub(super) fn identity<'a>(cx: &VirtualContext<'a>, oid: Oid) -> Option<(&'a str, &'a str)> {
    match cx.catalog.collation(oid) {
        Some(collation) => Some((cx.schema_name(collation.schema), &collation.name)),
        None => Some((cx.schema_name(PG_CATALOG), Collation::from_oid(oid).name()?)),
    }
}

/// The OIDs and owners of all collations.
pub(super) fn owners(cx: &VirtualContext<'_>) -> Vec<(Oid, Oid)> {
    let users = cx.catalog.collations(cx.database()).into_iter().map(|collation| (collation.oid, collation.owner));
    built_ins(cx).map(|collation| (collation.oid(), ROOT)).chain(users).collect()
}

/// The schemas and names of all collations.
pub(super) fn identities<'a>(cx: &VirtualContext<'a>) -> Vec<(&'a str, &'a str)> {
    owners(cx).into_iter().filter_map(|(oid, _)| identity(cx, oid)).collect()
}

/// A built-in collation in the form of a user-defined one.
fn describe(collation: Collation) -> CollationDescriptor {
    CollationDescriptor {
        oid: collation.oid(),
        database: Oid(0),
        schema: PG_CATALOG,
        name: collation.name().unwrap_or_default().to_owned(),
        owner: ROOT,
        is_icu: collation.is_icu(),
        locale: collation.locale().unwrap_or_default().to_owned(),
        deterministic: true,
        version: collation.version().map(str::to_owned),
    }
}

fn one(relation: &VirtualRelation, collation: &CollationDescriptor) -> Row {
    let own = Collation::from_oid(collation.oid);
    let provider = if own == Collation::DEFAULT {
        'd'
    } else if matches!(own, Collation::C_UTF8 | Collation::UNICODE_FAST) {
        'b'
    } else if collation.is_icu {
        'i'
    } else {
        'c'
    };
    let libc_locale = (provider == 'c').then_some(&collation.locale);
    let needs_utf8 = matches!(provider, 'b' | 'c') && !matches!(own, Collation::C | Collation::POSIX);
    row! { relation;
        oid: collation.oid,
        collname: &collation.name,
        collnamespace: collation.schema,
        collowner: collation.owner,
        collprovider: provider,
        collisdeterministic: collation.deterministic,
        collencoding: if needs_utf8 { UTF8 } else { ANY_ENCODING },
        collcollate: libc_locale,
        collctype: libc_locale,
        colliculocale: collation.is_icu.then_some(&collation.locale),
        colllocale: matches!(provider, 'b' | 'i').then_some(&collation.locale),
        collversion: collation.version.as_ref(),
    }
}
