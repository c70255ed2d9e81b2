//! The access methods of indexes.

use types::Oid;

/// The access method that the index was created with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IndexMethod {
    #[default]
    BTree,
    Hash,
    Gin,
    Gist,
    SpGist,
    Brin,
    Hnsw,
    IvfFlat,
}

impl IndexMethod {
    const ALL: [(IndexMethod, &'static str, u32); 8] = [
        (IndexMethod::BTree, "btree", 403),
        (IndexMethod::Hash, "hash", 405),
        (IndexMethod::Gin, "gin", 2742),
        (IndexMethod::Gist, "gist", 783),
        (IndexMethod::SpGist, "spgist", 4000),
        (IndexMethod::Brin, "brin", 3580),
        (IndexMethod::Hnsw, "hnsw", 9840),
        (IndexMethod::IvfFlat, "ivfflat", 9841),
    ];

    /// Whether it belongs to the extension vector.
    pub fn is_vector(self) -> bool {
        matches!(self, IndexMethod::Hnsw | IndexMethod::IvfFlat)
    }

    pub fn named(name: &str) -> Option<IndexMethod> {
        IndexMethod::ALL.into_iter().find(|(_, known, _)| *known == name).map(|(method, ..)| method)
    }

    pub fn from_oid(oid: Oid) -> Option<IndexMethod> {
        IndexMethod::ALL.into_iter().find(|(.., known)| *known == oid.0).map(|(method, ..)| method)
    }

    pub fn name(self) -> &'static str {
        IndexMethod::ALL[self as usize].1
    }

    /// Its row in `pg_am`.
    pub fn oid(self) -> Oid {
        Oid(IndexMethod::ALL[self as usize].2)
    }
}
