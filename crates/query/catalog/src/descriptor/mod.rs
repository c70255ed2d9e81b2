//! Descriptors: the decoded rows of the catalog.
//!
//! A [`Descriptor`] is the unit that is stored, locked and loaded. Columns, indexes, constraints and triggers are parts
//! of their relation's descriptor.

mod acl;
mod column;
mod column_id;
mod constraint;
mod database;
mod event_trigger;
mod extension;
mod index;
mod index_method;
mod kind;
mod large_object;
pub(crate) mod min_version;
mod object_id;
mod operator;
mod operator_class;
mod ownership;
mod partition;
mod policy;
mod publication;
mod relation;
mod role;
mod routine;
mod row_conversions;
mod row_expr;
mod statistics;
mod stored_expr;
mod stored_query;
mod subscription;
mod tenancy;
mod tenant_keys;
mod text_search;
mod trigger;
mod user_type;
mod view_settings;

use std::sync::Arc;

use types::Oid;

pub use self::acl::*;
pub use self::column::*;
pub use self::column_id::*;
pub use self::constraint::*;
pub use self::database::*;
pub use self::event_trigger::*;
pub use self::extension::*;
pub use self::index::*;
pub use self::index_method::*;
pub use self::kind::*;
pub use self::large_object::*;
pub use self::object_id::*;
pub use self::operator::*;
pub use self::operator_class::*;
pub use self::partition::*;
pub use self::policy::*;
pub use self::publication::*;
pub use self::relation::*;
pub use self::role::*;
pub use self::routine::*;
pub use self::row_conversions::{RowConversions, WrittenRow};
pub use self::statistics::*;
pub use self::stored_expr::*;
pub use self::stored_query::*;
pub use self::subscription::*;
pub use self::tenancy::*;
pub use self::text_search::*;
pub use self::trigger::*;
pub use self::user_type::*;
pub use self::view_settings::*;

/// A row of the descriptor table.
#[derive(Clone, Debug, PartialEq)]
pub enum Descriptor {
    Database(Arc<DatabaseDescriptor>),
    Schema(Arc<SchemaDescriptor>),
    Relation(Table),
    Role(Arc<RoleDescriptor>),
    Comment(Arc<CommentDescriptor>),
    Extension(Arc<ExtensionDescriptor>),
    Type(Arc<TypeDescriptor>),
    Routine(Arc<RoutineDescriptor>),
    Operator(Arc<OperatorDescriptor>),
    Cast(Arc<CastDescriptor>),
    Collation(Arc<CollationDescriptor>),
    EventTrigger(Arc<EventTriggerDescriptor>),
    TextSearch(Arc<TextSearchDescriptor>),
    Statistics(Arc<StatisticsDescriptor>),
    Publication(Arc<PublicationDescriptor>),
    Subscription(Arc<SubscriptionDescriptor>),
}

/// A namespace. Objects of one class and one parent have distinct names, except for overloads. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NameClass {
    /// Has no parent.
    Database = 1,
    /// The parent is a database.
    Schema = 2,
    /// Tables, views, sequences, indexes and composite types. The parent is a schema.
    Relation = 3,
    /// Has no parent.
    Role = 4,
    /// The parent is a database.
    Extension = 5,
    /// Types, including the row types of relations. The parent is a schema.
    Type = 6,
    /// The parent is a schema.
    Routine = 7,
    /// The parent is a schema.
    Operator = 8,
    /// The parent is a database, and the name is [`CastDescriptor::key`].
    Cast = 9,
    /// The parent is a schema.
    Collation = 10,
    /// The parent is a database.
    Publication = 11,
    /// The parent is a database.
    Subscription = 12,
    /// The parent is a schema.
    Statistics = 13,
    /// The parent is a database.
    EventTrigger = 20,
    /// The parent is a schema.
    TextSearchConfiguration = 21,
    /// The parent is a schema.
    TextSearchDictionary = 22,
    /// The constructors in [`RangeCompanions`]. The parent is a schema, and several types may share a name.
    RangeConstructor = 23,
}

impl From<TextSearchKind> for NameClass {
    fn from(kind: TextSearchKind) -> NameClass {
        match kind {
            TextSearchKind::Configuration => NameClass::TextSearchConfiguration,
            TextSearchKind::Dictionary => NameClass::TextSearchDictionary,
        }
    }
}

/// A name that a descriptor occupies.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NameEntry {
    pub class: NameClass,
    pub parent: Oid,
    pub name: String,
    pub oid: Oid,
}

impl Descriptor {
    pub fn id(&self) -> DescriptorId {
        match self {
            Descriptor::Database(database) => (DescriptorKind::Database, database.oid),
            Descriptor::Schema(schema) => (DescriptorKind::Schema, schema.oid),
            Descriptor::Relation(table) => (DescriptorKind::Relation, table.oid),
            Descriptor::Role(role) => (DescriptorKind::Role, role.oid),
            Descriptor::Comment(comment) => (DescriptorKind::Comment, comment.object),
            Descriptor::Extension(extension) => (DescriptorKind::Extension, extension.oid),
            Descriptor::Type(ty) => (DescriptorKind::Type, ty.oid),
            Descriptor::Routine(routine) => (DescriptorKind::Routine, routine.oid),
            Descriptor::Operator(operator) => (DescriptorKind::Operator, operator.oid),
            Descriptor::Cast(cast) => (DescriptorKind::Cast, cast.oid),
            Descriptor::Collation(collation) => (DescriptorKind::Collation, collation.oid),
            Descriptor::EventTrigger(trigger) => (DescriptorKind::EventTrigger, trigger.oid),
            Descriptor::TextSearch(object) => (DescriptorKind::TextSearch, object.oid),
            Descriptor::Statistics(statistics) => (DescriptorKind::Statistics, statistics.oid),
            Descriptor::Publication(publication) => (DescriptorKind::Publication, publication.oid),
            Descriptor::Subscription(subscription) => (DescriptorKind::Subscription, subscription.oid),
        }
    }

    pub fn kind(&self) -> DescriptorKind {
        self.id().0
    }

    pub fn oid(&self) -> Oid {
        self.id().1
    }

    /// The schema that contains the object.
    pub fn schema(&self) -> Option<Oid> {
        match self {
            Descriptor::Relation(table) => Some(table.schema),
            Descriptor::Extension(extension) => Some(extension.schema),
            Descriptor::Type(ty) => Some(ty.schema),
            Descriptor::Routine(routine) => Some(routine.schema),
            Descriptor::Operator(operator) => Some(operator.schema),
            Descriptor::Collation(collation) => Some(collation.schema),
            Descriptor::TextSearch(object) => Some(object.schema),
            Descriptor::Statistics(statistics) => Some(statistics.schema),
            Descriptor::Database(_)
            | Descriptor::Schema(_)
            | Descriptor::Role(_)
            | Descriptor::Comment(_)
            | Descriptor::Publication(_)
            | Descriptor::Subscription(_)
            | Descriptor::EventTrigger(_)
            | Descriptor::Cast(_) => None,
        }
    }

    /// The database that contains the object. A comment does not record it.
    pub fn database(&self) -> Option<Oid> {
        match self {
            Descriptor::Schema(schema) => Some(schema.database),
            Descriptor::Relation(table) => Some(table.database),
            Descriptor::Extension(extension) => Some(extension.database),
            Descriptor::Type(ty) => Some(ty.database),
            Descriptor::Routine(routine) => Some(routine.database),
            Descriptor::Operator(operator) => Some(operator.database),
            Descriptor::Cast(cast) => Some(cast.database),
            Descriptor::Collation(collation) => Some(collation.database),
            Descriptor::EventTrigger(trigger) => Some(trigger.database),
            Descriptor::TextSearch(object) => Some(object.database),
            Descriptor::Statistics(statistics) => Some(statistics.database),
            Descriptor::Publication(publication) => Some(publication.database),
            Descriptor::Subscription(subscription) => Some(subscription.database),
            Descriptor::Database(_) | Descriptor::Role(_) | Descriptor::Comment(_) => None,
        }
    }

    /// The database of an object that belongs to it directly, without a schema.
    pub(crate) fn own_database(&self) -> Option<Oid> {
        match self {
            Descriptor::Schema(schema) => Some(schema.database),
            Descriptor::Cast(cast) => Some(cast.database),
            Descriptor::EventTrigger(trigger) => Some(trigger.database),
            Descriptor::Publication(publication) => Some(publication.database),
            Descriptor::Subscription(subscription) => Some(subscription.database),
            _ => None,
        }
    }

    /// The role that owns the object.
    pub fn owner(&self) -> Option<Oid> {
        match self {
            Descriptor::Database(database) => Some(database.owner),
            Descriptor::Schema(schema) => Some(schema.owner),
            Descriptor::Relation(table) => Some(table.owner),
            Descriptor::Type(ty) => Some(ty.owner),
            Descriptor::Routine(routine) => Some(routine.owner),
            Descriptor::Operator(operator) => Some(operator.owner),
            Descriptor::Collation(collation) => Some(collation.owner),
            Descriptor::EventTrigger(trigger) => Some(trigger.owner),
            Descriptor::TextSearch(object) => Some(object.owner),
            Descriptor::Extension(extension) => extension.owner,
            Descriptor::Statistics(statistics) => Some(statistics.owner),
            Descriptor::Publication(publication) => Some(publication.owner),
            Descriptor::Subscription(subscription) => Some(subscription.owner),
            Descriptor::Role(_) | Descriptor::Comment(_) | Descriptor::Cast(_) => None,
        }
    }

    /// The names under which the object and its parts are found.
    pub fn names(&self) -> Vec<NameEntry> {
        let entry = |class, parent, name: &str, oid| NameEntry { class, parent, name: name.to_owned(), oid };
        let own = |class, parent, name: &str| vec![entry(class, parent, name, self.oid())];
        match self {
            Descriptor::Database(database) => own(NameClass::Database, Oid(0), &database.name),
            Descriptor::Schema(schema) => own(NameClass::Schema, schema.database, &schema.name),
            Descriptor::Role(role) => own(NameClass::Role, Oid(0), &role.name),
            Descriptor::Extension(extension) => own(NameClass::Extension, extension.database, &extension.name),
            Descriptor::Comment(_) => Vec::new(),
            Descriptor::Relation(table) => {
                let mut names = own(NameClass::Relation, table.schema, &table.name);
                let of_index =
                    |index: &IndexDescriptor| entry(NameClass::Relation, table.schema, &index.name, index.oid);
                names.extend(table.named_indexes().map(of_index));
                names.extend(table.row_type().map(|ty| entry(NameClass::Type, table.schema, &table.name, ty)));
                names
            }
            Descriptor::Type(ty) => {
                let mut names = own(NameClass::Type, ty.schema, &ty.name);
                let Some((multirange, multirange_name)) = ty.multirange() else { return names };
                names.push(entry(NameClass::Type, ty.multirange_schema(), multirange_name, multirange));
                if let Some(companions) = ty.companions() {
                    let schema = companions.constructor_schema.unwrap_or(ty.schema);
                    let name = companions.constructor_name.as_deref().unwrap_or(&ty.name);
                    names.push(entry(NameClass::RangeConstructor, schema, name, ty.oid));
                    names.push(entry(NameClass::RangeConstructor, schema, multirange_name, multirange));
                }
                names
            }
            Descriptor::Routine(routine) => own(NameClass::Routine, routine.schema, &routine.name),
            Descriptor::Operator(operator) => own(NameClass::Operator, operator.schema, &operator.name),
            Descriptor::Cast(cast) => own(NameClass::Cast, cast.database, &CastDescriptor::key(cast.from, cast.to)),
            Descriptor::Collation(collation) => own(NameClass::Collation, collation.schema, &collation.name),
            Descriptor::EventTrigger(it) => own(NameClass::EventTrigger, it.database, &it.name),
            Descriptor::TextSearch(it) => own(NameClass::from(it.kind()), it.schema, &it.name),
            Descriptor::Statistics(statistics) => own(NameClass::Statistics, statistics.schema, &statistics.name),
            Descriptor::Publication(it) => own(NameClass::Publication, it.database, &it.name),
            Descriptor::Subscription(it) => own(NameClass::Subscription, it.database, &it.name),
        }
    }

    /// True if both are the same allocation, which implies that they are the same version of one object.
    pub(crate) fn is_same(&self, other: &Descriptor) -> bool {
        self.address() == other.address()
    }

    fn address(&self) -> *const () {
        match self {
            Descriptor::Database(database) => Arc::as_ptr(database).cast(),
            Descriptor::Schema(schema) => Arc::as_ptr(schema).cast(),
            Descriptor::Relation(table) => Arc::as_ptr(table).cast(),
            Descriptor::Role(role) => Arc::as_ptr(role).cast(),
            Descriptor::Comment(comment) => Arc::as_ptr(comment).cast(),
            Descriptor::Extension(extension) => Arc::as_ptr(extension).cast(),
            Descriptor::Type(ty) => Arc::as_ptr(ty).cast(),
            Descriptor::Routine(routine) => Arc::as_ptr(routine).cast(),
            Descriptor::Operator(operator) => Arc::as_ptr(operator).cast(),
            Descriptor::Cast(cast) => Arc::as_ptr(cast).cast(),
            Descriptor::Collation(collation) => Arc::as_ptr(collation).cast(),
            Descriptor::EventTrigger(trigger) => Arc::as_ptr(trigger).cast(),
            Descriptor::TextSearch(object) => Arc::as_ptr(object).cast(),
            Descriptor::Statistics(statistics) => Arc::as_ptr(statistics).cast(),
            Descriptor::Publication(publication) => Arc::as_ptr(publication).cast(),
            Descriptor::Subscription(subscription) => Arc::as_ptr(subscription).cast(),
        }
    }
}

/// The descriptor type of one [`DescriptorKind`].
pub(crate) trait DescriptorVariant: 'static {
    const KIND: DescriptorKind;

    fn of(descriptor: &Descriptor) -> Option<&Arc<Self>>;
}

macro_rules! variants {
    ($($variant:ident: $ty:ty),* $(,)?) => {
        $(impl DescriptorVariant for $ty {
            const KIND: DescriptorKind = DescriptorKind::$variant;

            fn of(descriptor: &Descriptor) -> Option<&Arc<$ty>> {
                match descriptor {
                    Descriptor::$variant(inner) => Some(inner),
                    _ => None,
                }
            }
        }

        impl From<$ty> for Descriptor {
            fn from(inner: $ty) -> Descriptor {
                Descriptor::$variant(Arc::new(inner))
            }
        })*
    };
}

variants! {
    Database: DatabaseDescriptor,
    Schema: SchemaDescriptor,
    Relation: TableDescriptor,
    Role: RoleDescriptor,
    Comment: CommentDescriptor,
    Extension: ExtensionDescriptor,
    Type: TypeDescriptor,
    Routine: RoutineDescriptor,
    Operator: OperatorDescriptor,
    Cast: CastDescriptor,
    Collation: CollationDescriptor,
    EventTrigger: EventTriggerDescriptor,
    TextSearch: TextSearchDescriptor,
    Statistics: StatisticsDescriptor,
    Publication: PublicationDescriptor,
    Subscription: SubscriptionDescriptor,
}
