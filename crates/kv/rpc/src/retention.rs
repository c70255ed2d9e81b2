//! The messages of `proto/retention.proto`: protected timestamps, GC thresholds and collection on demand.

use keyspace::Timestamp;

use crate::cluster::Protection;

tonic::include_proto!("cairn.retention.v1");

impl Scope {
    pub fn has_table(&self, database: u32, table: u32) -> bool {
        self.database == database && (self.tables.is_empty() || self.tables.contains(&table))
    }

    fn contains(&self, other: &Scope) -> bool {
        match &other.tables[..] {
            [] => self == other,
            tables => tables.iter().all(|table| self.has_table(other.database, *table)),
        }
    }
}

impl Hold {
    /// True if this hold keeps all the history that `other` needs.
    pub fn covers(&self, other: &Hold) -> bool {
        let contains = |scope: &Scope| other.scope.as_ref().is_some_and(|other| scope.contains(other));
        self.at <= other.at && self.scope.as_ref().is_none_or(contains)
    }
}

impl Retention {
    /// The GC threshold that every range may use.
    pub fn common_threshold(&self) -> Timestamp {
        self.threshold_under(|_| true)
    }

    /// The GC threshold for the rows of one table.
    pub fn table_threshold(&self, database: u32, table: u32) -> Timestamp {
        self.threshold_under(|scope| scope.has_table(database, table))
    }

    fn threshold_under(&self, applies: impl Fn(&Scope) -> bool) -> Timestamp {
        let holds = self.holds.iter().filter(|hold| hold.scope.as_ref().is_none_or(&applies));
        holds.map(|hold| Timestamp(hold.at).before()).fold(Timestamp(self.threshold), Timestamp::min)
    }
}

impl From<Protection> for Hold {
    fn from(Protection { owner, at, expires }: Protection) -> Hold {
        Hold { owner, at: at.0, expires: expires.0, ..Hold::default() }
    }
}

impl From<Hold> for Protection {
    fn from(hold: Hold) -> Protection {
        Protection { owner: hold.owner, at: Timestamp(hold.at), expires: Timestamp(hold.expires) }
    }
}
