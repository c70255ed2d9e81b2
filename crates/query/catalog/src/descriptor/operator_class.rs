//! Operator classes: PostgreSQL's own (`data/opclass.tsv`) and those of the built-in extensions.

use std::sync::LazyLock;

use functions::Expr;
use types::casts::{self, CastContext};
use types::{CastMethod, Oid, SqlType, TypeCategory};

use super::IndexMethod::{self, BTree, Brin, Gin, Gist, Hash, Hnsw, IvfFlat, SpGist};
use super::{ColumnReference, IndexColumn, StoredExpr};
use crate::tsv::{lines, number};

/// A row of `pg_opclass`.
#[derive(Debug)]
pub struct OperatorClass {
    pub oid: Oid,
    pub method: IndexMethod,
    pub name: &'static str,
    pub family: Oid,
    pub input: Oid,
    pub is_default: bool,
    /// The type of the index entries, if it differs from `input`; otherwise 0.
    pub key_type: Oid,
    pub extension: Option<&'static str>,
}

/// OID, method, name, input type, whether it is the default, and extension. The OIDs are stored in descriptors.
const OF_EXTENSIONS: [(u32, IndexMethod, &str, &str, bool, &str); 49] = [
    (9800, Gin, "gin_trgm_ops", "text", false, "pg_trgm"),
    (9801, Gist, "gist_trgm_ops", "text", false, "pg_trgm"),
    (9802, BTree, "citext_ops", "citext", true, "citext"),
    (9803, BTree, "citext_pattern_ops", "citext", false, "citext"),
    (9804, Hash, "citext_ops", "citext", true, "citext"),
    (9805, BTree, "btree_hstore_ops", "hstore", true, "hstore"),
    (9806, Gin, "gin_hstore_ops", "hstore", true, "hstore"),
    (9807, Gist, "gist_hstore_ops", "hstore", true, "hstore"),
    (9808, BTree, "vector_ops", "vector", true, "vector"),
    (9810, BTree, "ltree_ops", "ltree", true, "ltree"),
    (9811, Gist, "gist_ltree_ops", "ltree", true, "ltree"),
    (9812, Gist, "gist__ltree_ops", "_ltree", true, "ltree"),
    (9813, BTree, "cube_ops", "cube", true, "cube"),
    (9814, Gist, "gist_cube_ops", "cube", true, "cube"),
    (9815, Gist, "gist__int_ops", "_int4", true, "intarray"),
    (9816, Gist, "gist__intbig_ops", "_int4", false, "intarray"),
    (9817, Gin, "gin__int_ops", "_int4", false, "intarray"),
    (9820, BTree, "halfvec_ops", "halfvec", true, "vector"),
    (9821, Hnsw, "vector_l2_ops", "vector", false, "vector"),
    (9822, Hnsw, "vector_ip_ops", "vector", false, "vector"),
    (9823, Hnsw, "vector_cosine_ops", "vector", false, "vector"),
    (9824, Hnsw, "vector_l1_ops", "vector", false, "vector"),
    (9825, Hnsw, "halfvec_l2_ops", "halfvec", false, "vector"),
    (9826, Hnsw, "halfvec_ip_ops", "halfvec", false, "vector"),
    (9827, Hnsw, "halfvec_cosine_ops", "halfvec", false, "vector"),
    (9828, Hnsw, "halfvec_l1_ops", "halfvec", false, "vector"),
    (9829, Hnsw, "bit_hamming_ops", "bit", false, "vector"),
    (9830, Hnsw, "bit_jaccard_ops", "bit", false, "vector"),
    (9831, IvfFlat, "vector_l2_ops", "vector", true, "vector"),
    (9832, IvfFlat, "vector_ip_ops", "vector", false, "vector"),
    (9833, IvfFlat, "vector_cosine_ops", "vector", false, "vector"),
    (9834, IvfFlat, "halfvec_l2_ops", "halfvec", false, "vector"),
    (9835, IvfFlat, "halfvec_ip_ops", "halfvec", false, "vector"),
    (9836, IvfFlat, "halfvec_cosine_ops", "halfvec", false, "vector"),
    (9837, IvfFlat, "bit_hamming_ops", "bit", false, "vector"),
    (11900, BTree, "btree_geometry_ops", "geometry", true, "postgis"),
    (11901, Hash, "hash_geometry_ops", "geometry", true, "postgis"),
    (11902, Gist, "gist_geometry_ops_2d", "geometry", true, "postgis"),
    (11903, Gist, "gist_geometry_ops_nd", "geometry", false, "postgis"),
    (11904, SpGist, "spgist_geometry_ops_2d", "geometry", true, "postgis"),
    (11905, SpGist, "spgist_geometry_ops_3d", "geometry", false, "postgis"),
    (11906, SpGist, "spgist_geometry_ops_nd", "geometry", false, "postgis"),
    (11907, Brin, "brin_geometry_inclusion_ops_2d", "geometry", true, "postgis"),
    (11908, Brin, "brin_geometry_inclusion_ops_3d", "geometry", false, "postgis"),
    (11909, Brin, "brin_geometry_inclusion_ops_4d", "geometry", false, "postgis"),
    (11910, BTree, "btree_geography_ops", "geography", true, "postgis"),
    (11911, Gist, "gist_geography_ops", "geography", true, "postgis"),
    (11912, SpGist, "spgist_geography_ops_nd", "geography", true, "postgis"),
    (11913, Brin, "brin_geography_inclusion_ops", "geography", true, "postgis"),
];

static CLASSES: LazyLock<Vec<OperatorClass>> = LazyLock::new(|| {
    let of_postgresql = lines(include_str!("../../data/opclass.tsv")).filter_map(|line| {
        let oid = |at: usize| Oid(number(line[at]));
        let (method, name, is_default) = (IndexMethod::from_oid(oid(1))?, line[2], line[7] == "1");
        Some(OperatorClass {
            oid: oid(0),
            method,
            name,
            family: oid(5),
            input: oid(6),
            is_default,
            key_type: oid(8),
            extension: None,
        })
    });
    let of_extensions = OF_EXTENSIONS.into_iter().filter_map(|(oid, method, name, input, is_default, extension)| {
        let (oid, input, extension) = (Oid::from_stored(oid), types::by_name(input)?.oid, Some(extension));
        Some(OperatorClass { oid, method, name, family: oid, input, is_default, key_type: Oid(0), extension })
    });
    of_postgresql.chain(of_extensions).collect()
});

impl OperatorClass {
    pub fn all() -> &'static [OperatorClass] {
        &CLASSES
    }

    pub fn by_oid(oid: Oid) -> Option<&'static OperatorClass> {
        CLASSES.iter().find(|class| class.oid == oid)
    }

    pub fn named(method: IndexMethod, name: &str) -> Option<&'static OperatorClass> {
        CLASSES.iter().find(|class| class.method == method && class.name == name)
    }

    /// The class that an index uses for a type if none is named.
    pub fn default_for(method: IndexMethod, ty: SqlType) -> Option<&'static OperatorClass> {
        let defaults = CLASSES.iter().filter(|class| class.method == method && class.is_default && class.accepts(ty));
        let is_preferred = |class: &OperatorClass| types::by_oid(class.input).is_some_and(|entry| entry.preferred);
        defaults.min_by_key(|class| (class.input != ty.oid, !is_preferred(class)))
    }

    /// The input type of the class, if its equality is not that of `ty`. `text_ops` compares a `citext` as `text`.
    pub fn foreign_type(&self, ty: SqlType) -> Option<SqlType> {
        let is_foreign = matches!(self.method, BTree | Hash)
            && ty.is_string()
            && self.accepts(ty)
            && OperatorClass::default_for(self.method, ty).is_some_and(|own| own.input != self.input);
        is_foreign.then(|| SqlType::from(self.input).with_collation(ty.collation))
    }

    /// True if the class can index values of a type that is not a domain.
    pub fn accepts(&self, ty: SqlType) -> bool {
        match SqlType::from(self.input) {
            input if input.oid == ty.oid => true,
            SqlType::ANYARRAY => ty.element().is_some(),
            SqlType::ANYENUM => ty.is_enum(),
            SqlType::RECORD => ty.is_row(),
            SqlType::ANYRANGE => ty.multirange().is_some(),
            SqlType::ANYMULTIRANGE => ty.category() == TypeCategory::Range && ty.multirange().is_none(),
            input => casts::find(ty.oid, input.oid)
                .is_some_and(|cast| cast.method == CastMethod::Relabel && cast.context == CastContext::Implicit),
        }
    }
}

impl IndexColumn {
    /// The part and its expression as they were written: without the implicit cast to the
    /// [foreign type](OperatorClass::foreign_type) of the operator class, which a key has if it decides what is equal.
    pub fn as_written(&self, expression: Option<&StoredExpr>) -> (IndexColumn, Option<StoredExpr>) {
        let class = self.operator_class.and_then(OperatorClass::by_oid);
        match expression.and_then(StoredExpr::tree) {
            Some(Expr::Cast { arg, explicit: false, ty, .. })
                if class.and_then(|class| class.foreign_type(arg.ty())).is_some_and(|input| input.oid == ty.oid) =>
            {
                match &**arg {
                    Expr::Column { index, .. } => {
                        (IndexColumn { column: ColumnReference::from_index(*index).column, ..*self }, None)
                    }
                    value => (*self, Some(StoredExpr::new(value.clone()))),
                }
            }
            _ => (*self, expression.cloned()),
        }
    }
}
