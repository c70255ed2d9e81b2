//! The anomalies that PostgreSQL has and Cairn must not have. They are excused so that PostgreSQL can test the model.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Product {
    Cairn,
    Postgres,
}

impl Product {
    /// PostgreSQL does not lock every object that DDL changes, and cannot follow a row to another partition.
    pub(super) fn excuses(self, message: &str) -> bool {
        let known = ["tuple concurrently", "cache lookup failed", "could not open relation", "to another partition"];
        self == Product::Postgres && known.iter().any(|text| message.contains(text))
    }

    /// In PostgreSQL, a table that was truncated or rewritten after a snapshot is empty at that snapshot.
    pub(super) fn hides_rewritten_rows(self) -> bool {
        self == Product::Postgres
    }
}
