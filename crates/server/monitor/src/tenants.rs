//! The statements of each tenant, and their time: `cairn.tenants`.

use catalog::ValueEncoding;
use env::sync::{CachePadded, Mutex};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use keyspace::{Key, encoding};
use types::{EvalContext, Oid};

use crate::proto::Tenant;

const SHARDS: usize = 16;

/// A shard that is full forgets the half of its tenants that has taken the least time.
const SHARD_TENANTS_MAX: usize = 1024;

#[derive(Default)]
pub struct TenantUsage {
    /// By database and stored key.
    shards: [CachePadded<Mutex<HashMap<(Oid, Key), Tenant, FixedState>>>; SHARDS],
}

impl TenantUsage {
    /// Counts a statement. `stored` is the tenant's bucket and key, as the keys of its rows have them.
    pub fn count(&self, database: Oid, (format, stored): (ValueEncoding, &[u8]), micros: u64) {
        let mut value = stored;
        let Some(bucket) = encoding::take_int(&mut value) else { return };
        let tenants = &mut *self.shards[bucket as usize % SHARDS].0.lock();
        if tenants.len() > SHARD_TENANTS_MAX {
            let mut busiest: Vec<_> = tenants.drain().collect();
            busiest.select_nth_unstable_by_key(SHARD_TENANTS_MAX / 2, |(_, it)| std::cmp::Reverse(it.micros));
            tenants.extend(busiest.into_iter().take(SHARD_TENANTS_MAX / 2));
        }
        let tenant = tenants.entry((database, Key::from(stored))).or_insert_with(|| {
            let name = format.take(&mut value).map(|key| key.describe(key.natural_type(), &EvalContext::detached()));
            Tenant { database: database.0, name: name.unwrap_or_default(), ..Tenant::default() }
        });
        tenant.statements += 1;
        tenant.micros += micros;
    }

    pub fn report(&self) -> Vec<Tenant> {
        self.shards.iter().flat_map(|shard| shard.0.lock().values().cloned().collect::<Vec<_>>()).collect()
    }
}

#[cfg(test)]
mod tests {
    use types::keys::{self, KeyColumn};
    use types::{Datum, SqlType};

    use super::*;

    #[test]
    fn a_busy_tenant_outlasts_any_number_of_idle_ones() {
        let (usage, column) =
            (TenantUsage::default(), KeyColumn { ty: SqlType::INT8, descending: false, nulls_first: false });
        for id in 0..100_000 {
            let mut stored = Vec::new();
            encoding::put_int(&mut stored, id % 251);
            keys::put(&mut stored, &Datum::Int8(id), &column).unwrap();
            usage.count(Oid(1), (ValueEncoding::new(SqlType::INT8, false), &stored), if id == 7 { 900 } else { 1 });
        }
        let report = usage.report();
        assert!(report.len() <= SHARDS * (SHARD_TENANTS_MAX + 1));
        assert!(report.contains(&Tenant { database: 1, name: "7".to_owned(), statements: 1, micros: 900 }));
    }
}
