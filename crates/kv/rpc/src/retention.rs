//! The messages of `proto/retention.proto`: protected timestamps, GC thresholds and collection on demand.

use std::time::Duration;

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

impl Jumps {
    /// The time at which the last jump ended, or 0.
    pub fn end_ms(&self) -> u64 {
        self.list.last().map_or(0, |jump| jump.to_ms)
    }

    /// The timestamp since which the cluster has run for `time`, at `now`.
    pub fn before(&self, now: Timestamp, time: Duration) -> Timestamp {
        let mut at_ms = now.unix_ms().saturating_sub(u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
        for jump in self.list.iter().rev() {
            if at_ms < jump.to_ms && jump.to_ms <= now.unix_ms() {
                at_ms = at_ms.saturating_sub(jump.to_ms - jump.from_ms);
            }
        }
        Timestamp::new(at_ms, 0)
    }

    /// The end of the jump that contains `at`, or else `at`. Nothing has committed in between.
    pub fn skip(&self, at: Timestamp) -> Timestamp {
        let jump = self.list.iter().find(|jump| (jump.from_ms..jump.to_ms).contains(&at.unix_ms()));
        jump.map_or(at, |jump| Timestamp::new(jump.to_ms, 0))
    }

    /// Postpones the expiry of `hold` by the jumps in its lifetime. Repeating it changes nothing.
    pub fn extend(&self, hold: &mut Hold) {
        for jump in &self.list {
            if (hold.as_of_ms..Timestamp(hold.expires).unix_ms()).contains(&jump.from_ms) {
                hold.expires = hold.expires.saturating_add(Timestamp::new(jump.to_ms - jump.from_ms, 0).0);
                hold.as_of_ms = jump.to_ms;
            }
        }
    }
}

impl Retention {
    /// The timestamp since which the cluster has run for `time`.
    pub fn before_now(&self, time: Duration) -> Timestamp {
        self.jumps.as_ref().unwrap_or(&Jumps::default()).before(Timestamp(self.now), time)
    }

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

#[cfg(test)]
mod tests {
    use super::*;

    fn jumps() -> Jumps {
        Jumps { list: vec![Jump { from_ms: 100, to_ms: 1000 }, Jump { from_ms: 1010, to_ms: 2000 }] }
    }

    #[test]
    fn an_age_leaves_out_the_jumps() {
        let before = |(now, ms)| jumps().before(Timestamp::new(now, 0), Duration::from_millis(ms)).unix_ms();
        assert_eq!([(2005, 5), (2005, 6), (2005, 20), (2005, 500), (1005, 10)].map(before), [2000, 1009, 95, 0, 95]);
        assert_eq!([99, 100, 1000].map(|at| jumps().skip(Timestamp::new(at, 0)).unix_ms()), [99, 1000, 1000]);
    }

    #[test]
    fn a_hold_is_extended_once_by_each_jump_in_its_lifetime() {
        let extended = |(as_of_ms, expires_ms)| {
            let mut hold = Hold { as_of_ms, expires: Timestamp::new(expires_ms, 0).0, ..Hold::default() };
            jumps().extend(&mut hold);
            jumps().extend(&mut hold);
            Timestamp(hold.expires).unix_ms()
        };
        assert_eq!(
            [(50, 90), (50, 105), (50, 120), (1005, 1020), (2001, 2020)].map(extended),
            [90, 1005, 2010, 2010, 2020]
        );
    }
}
