//! The uncommon properties of descriptors for which background tasks and monitors search all databases.

use keyspace::PlacementRules;
use types::KeyFormat;

use crate::descriptor::{Descriptor, TableDescriptor};

/// A property by which [`Catalog::marked`](crate::Catalog::marked) finds a descriptor. It depends on that descriptor alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mark {
    /// An online rewrite is copying the table.
    Rewritten,
    PlacementRules,
    Global,
    /// The relation has a row TTL, an incremental refresh or a vector index, each of which needs a job.
    Jobs,
    /// The relation has an index that an earlier release has filled.
    UntypedKeys,
    /// See [`Protection::is_legacy`](crate::Protection::is_legacy).
    LegacyPrivileges,
    /// See [`upgrade::changed_objects`](crate::upgrade::changed_objects).
    UncertainConversion,
    /// The database has an expiry time.
    Expiring,
    TenantTable,
}

impl Mark {
    pub(super) const ALL: [Mark; 9] = [
        Mark::Rewritten,
        Mark::PlacementRules,
        Mark::Global,
        Mark::Jobs,
        Mark::UntypedKeys,
        Mark::LegacyPrivileges,
        Mark::UncertainConversion,
        Mark::Expiring,
        Mark::TenantTable,
    ];

    pub(super) fn applies_to(self, descriptor: &Descriptor) -> bool {
        let of_relation =
            |test: fn(&TableDescriptor) -> bool| matches!(descriptor, Descriptor::Relation(table) if test(table));
        match self {
            Mark::Rewritten => of_relation(|table| table.rewrite.is_some()),
            Mark::PlacementRules => of_relation(|table| table.placement_rules() != PlacementRules::default()),
            Mark::TenantTable => of_relation(TableDescriptor::is_tenant_table),
            Mark::Global => of_relation(TableDescriptor::is_global),
            Mark::Jobs => of_relation(|table| {
                table.option("ttl_column").is_some()
                    || table.is_incremental()
                    || table.indexes.iter().any(|index| index.method.is_vector())
            }),
            Mark::UntypedKeys => of_relation(|table| {
                table.stores_rows() && table.indexes.iter().any(|index| index.key_format == KeyFormat::Untyped)
            }),
            Mark::LegacyPrivileges => descriptor.protection().is_some_and(|protection| protection.is_legacy()),
            Mark::UncertainConversion => descriptor.has_uncertain_conversion(),
            Mark::Expiring => matches!(descriptor, Descriptor::Database(database) if database.expires_at.is_some()),
        }
    }
}
