//! The kinds of descriptors, and their ids.

use types::Oid;

/// The first part of a descriptor's key. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DescriptorKind {
    Role = 1,
    Database = 2,
    Schema = 3,
    Relation = 4,
    Comment = 5,
    Extension = 6,
    Type = 7,
    Routine = 8,
    Operator = 9,
    Cast = 10,
    Collation = 11,
    Publication = 12,
    Subscription = 13,
    Statistics = 14,
    EventTrigger = 20,
    TextSearch = 21,
}

/// Identifies a descriptor.
pub type DescriptorId = (DescriptorKind, Oid);

impl DescriptorKind {
    pub const ALL: [DescriptorKind; 16] = [
        DescriptorKind::Role,
        DescriptorKind::Database,
        DescriptorKind::Schema,
        DescriptorKind::Relation,
        DescriptorKind::Comment,
        DescriptorKind::Extension,
        DescriptorKind::Type,
        DescriptorKind::Routine,
        DescriptorKind::Operator,
        DescriptorKind::Cast,
        DescriptorKind::Collation,
        DescriptorKind::Publication,
        DescriptorKind::Subscription,
        DescriptorKind::Statistics,
        DescriptorKind::EventTrigger,
        DescriptorKind::TextSearch,
    ];

    pub fn from_code(code: u64) -> Option<DescriptorKind> {
        DescriptorKind::ALL.into_iter().find(|kind| *kind as u64 == code)
    }
}
