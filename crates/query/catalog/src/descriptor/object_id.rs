//! The identity of anything that can be dropped or depended on.

use types::text_search::UNACCENT_DICTIONARY;
use types::{Collation, FunctionId, Oid, SqlType, UserTypeId, UserTypeKind, operators};

use super::{ColumnId, DescriptorId, DescriptorKind, OperatorClass};

/// OIDs below this belong to built-in objects. Dependencies on them are recorded only if they belong to an extension.
pub const FIRST_USER_OID: u32 = 16_384;

/// A node of the dependency graph: a descriptor, or a part of one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ObjectId {
    Schema(Oid),
    Extension(Oid),
    /// Also stands for the relation's row type and for a view's query.
    Relation(Oid),
    Column {
        table: Oid,
        column: ColumnId,
    },
    /// A column's default or generation expression.
    Default {
        table: Oid,
        column: ColumnId,
    },
    Index {
        table: Oid,
        index: Oid,
    },
    Constraint {
        table: Oid,
        constraint: Oid,
    },
    Trigger {
        table: Oid,
        trigger: Oid,
    },
    Policy {
        table: Oid,
        policy: Oid,
    },
    /// An enum, domain or range. It also stands for the array type, and a range for its multirange.
    Type(Oid),
    DomainConstraint {
        domain: Oid,
        constraint: Oid,
    },
    Routine(Oid),
    Operator(Oid),
    Cast(Oid),
    /// A class of an extension. It has no descriptor.
    OperatorClass(Oid),
    Publication(Oid),
    /// The entry of a table or schema in a publication.
    PublicationMember {
        publication: Oid,
        member: Oid,
    },
    Subscription(Oid),
    Statistics(Oid),
    EventTrigger(Oid),
    /// A text search configuration or dictionary.
    TextSearch(Oid),
    Collation(Oid),
}

impl ObjectId {
    /// The object that defines a type; `None` for one of PostgreSQL's own.
    pub fn of_type(ty: Oid) -> Option<ObjectId> {
        let Some(user) = UserTypeId::of(ty) else {
            let ty = SqlType::from(ty);
            return Some(ObjectId::Type(ty.element().unwrap_or(ty).oid)).filter(|object| object.extension().is_some());
        };
        Some(match user.kind {
            UserTypeKind::Composite if user.object.0 < FIRST_USER_OID => return None,
            UserTypeKind::Composite => ObjectId::Relation(user.object),
            UserTypeKind::Multirange => ObjectId::Type(types::user_type(UserTypeKind::Range, user.object).oid),
            kind => ObjectId::Type(types::user_type(kind, user.object).oid),
        })
    }

    /// `None` for one of PostgreSQL's own functions.
    pub fn of_function(function: Oid) -> Option<ObjectId> {
        Some(ObjectId::Routine(function)).filter(|object| object.can_be_dropped())
    }

    /// `None` for one of PostgreSQL's own operators.
    pub fn of_operator(operator: Oid) -> Option<ObjectId> {
        Some(ObjectId::Operator(operator)).filter(|object| object.can_be_dropped())
    }

    /// `None` for a built-in collation.
    pub fn of_collation(collation: Oid) -> Option<ObjectId> {
        (Collation::from_oid(collation).oid().0 >= FIRST_USER_OID).then_some(ObjectId::Collation(collation))
    }

    /// `None` for one of PostgreSQL's own configurations and dictionaries.
    pub fn of_text_search(object: Oid) -> Option<ObjectId> {
        Some(ObjectId::TextSearch(object)).filter(|object| object.can_be_dropped())
    }

    /// `None` for a system relation.
    pub fn of_relation(relation: Oid) -> Option<ObjectId> {
        (relation.0 >= FIRST_USER_OID).then_some(ObjectId::Relation(relation))
    }

    /// The extension that a built-in object belongs to.
    pub fn extension(self) -> Option<&'static str> {
        match self {
            ObjectId::Type(oid) => types::by_oid(oid)?.extension,
            ObjectId::Routine(oid) => functions::by_id(FunctionId(oid.0))?.extension,
            ObjectId::Operator(oid) => operators::by_oid(oid)?.extension,
            ObjectId::OperatorClass(oid) => OperatorClass::by_oid(oid)?.extension,
            ObjectId::TextSearch(UNACCENT_DICTIONARY) => Some("unaccent"),
            _ => None,
        }
    }

    /// The built-in objects that CREATE EXTENSION makes visible, without array types.
    pub fn members_of(extension: &str) -> Vec<ObjectId> {
        let types = types::all().iter().filter(|entry| !entry.is_array()).map(|entry| ObjectId::Type(entry.oid));
        let functions = functions::all().iter().map(|entry| ObjectId::Routine(Oid(entry.id.0)));
        let operators = operators::all().iter().map(|entry| ObjectId::Operator(entry.oid));
        let classes = OperatorClass::all().iter().map(|class| ObjectId::OperatorClass(class.oid));
        types
            .chain(functions)
            .chain(operators)
            .chain(classes)
            .chain([ObjectId::TextSearch(UNACCENT_DICTIONARY)])
            .filter(|object| object.extension() == Some(extension))
            .collect()
    }

    fn can_be_dropped(self) -> bool {
        self.oid().0 >= FIRST_USER_OID || self.extension().is_some()
    }

    /// The descriptor that stores the object. It does not exist for a [member of an extension](ObjectId::extension).
    pub fn descriptor(self) -> DescriptorId {
        match self {
            ObjectId::Schema(oid) => (DescriptorKind::Schema, oid),
            ObjectId::Extension(oid) => (DescriptorKind::Extension, oid),
            ObjectId::Relation(table)
            | ObjectId::Column { table, .. }
            | ObjectId::Default { table, .. }
            | ObjectId::Index { table, .. }
            | ObjectId::Constraint { table, .. }
            | ObjectId::Trigger { table, .. }
            | ObjectId::Policy { table, .. } => (DescriptorKind::Relation, table),
            ObjectId::Type(oid) | ObjectId::DomainConstraint { domain: oid, .. } => (DescriptorKind::Type, oid),
            ObjectId::Routine(oid) => (DescriptorKind::Routine, oid),
            ObjectId::Operator(oid) | ObjectId::OperatorClass(oid) => (DescriptorKind::Operator, oid),
            ObjectId::Cast(oid) => (DescriptorKind::Cast, oid),
            ObjectId::Collation(oid) => (DescriptorKind::Collation, oid),
            ObjectId::EventTrigger(oid) => (DescriptorKind::EventTrigger, oid),
            ObjectId::TextSearch(oid) => (DescriptorKind::TextSearch, oid),
            ObjectId::Statistics(oid) => (DescriptorKind::Statistics, oid),
            ObjectId::Publication(oid) | ObjectId::PublicationMember { publication: oid, .. } => {
                (DescriptorKind::Publication, oid)
            }
            ObjectId::Subscription(oid) => (DescriptorKind::Subscription, oid),
        }
    }

    /// The object's own OID, or its table's for a column or default.
    pub fn oid(self) -> Oid {
        match self {
            ObjectId::Index { index: oid, .. }
            | ObjectId::Constraint { constraint: oid, .. }
            | ObjectId::Trigger { trigger: oid, .. }
            | ObjectId::Policy { policy: oid, .. }
            | ObjectId::PublicationMember { member: oid, .. }
            | ObjectId::DomainConstraint { constraint: oid, .. } => oid,
            other => other.descriptor().1,
        }
    }

    /// A number that sorts objects by their age, as PostgreSQL's OIDs do.
    pub(crate) fn age_order(self) -> Oid {
        UserTypeId::of(self.oid()).map_or(self.oid(), |user| user.object)
    }
}

/// How one object depends on another (`pg_depend.deptype`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DependencyKind {
    /// Dropping the referenced object needs CASCADE.
    Normal,
    /// The dependent is dropped silently with the referenced object, and can also be dropped alone.
    Auto,
    /// The dependent implements the referenced object. It is dropped with it, and cannot be dropped alone.
    Internal,
}

/// An edge of the dependency graph.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Dependency {
    pub referenced: ObjectId,
    pub dependent: ObjectId,
    pub kind: DependencyKind,
}
