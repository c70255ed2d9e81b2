//! Finds the owner and the ACL of any object.

use std::borrow::Cow;

use types::{FunctionId, Oid, SqlType};

use super::{Catalog, Mark};
use crate::builtin::{self, ROOT, TRUSTED_LANGUAGES};
use crate::descriptor::*;

const TABLESPACES: [(Oid, &str); 2] = [(Oid(1663), "pg_default"), (Oid(1664), "pg_global")];

/// What governs access to one object.
#[derive(Clone, Debug)]
pub struct Protection<'a> {
    pub class: AclClass,
    pub owner: Oid,
    pub acl: Cow<'a, Acl>,
}

impl Protection<'_> {
    /// The ACL as the system catalogs show it: `None` for the defaults of the class.
    pub fn shown(&self) -> Option<Cow<'_, [AclItem]>> {
        let Protection { class, owner, .. } = *self;
        match &self.acl.items {
            Some(items) => Some(Cow::Borrowed(items)),
            None if self.is_legacy() => {
                Some([owner, PUBLIC_ROLE].map(|to| AclItem::new(to, owner, class.all())).to_vec().into())
            }
            None => None,
        }
    }

    /// The ACL in effect.
    pub fn items(&self) -> Cow<'_, [AclItem]> {
        self.shown().unwrap_or_else(|| self.class.default_items(self.owner).into())
    }

    /// True if PUBLIC has more than its default privileges only because the object is old.
    pub fn is_legacy(&self) -> bool {
        self.acl.is_legacy && self.class.public_default() != self.class.all()
    }
}

impl Descriptor {
    /// `None` for the kinds of objects that have no privileges.
    pub fn protection(&self) -> Option<Protection<'_>> {
        let (class, acl) = match self {
            Descriptor::Database(database) => (AclClass::Database, &database.acl),
            Descriptor::Schema(schema) => (AclClass::Schema, &schema.acl),
            Descriptor::Relation(table) => (table.acl_class(), &table.acl),
            Descriptor::Routine(routine) => (AclClass::Routine, &routine.acl),
            Descriptor::Type(ty) => (AclClass::Type, &ty.acl),
            _ => return None,
        };
        Some(Protection { class, owner: self.owner()?, acl: Cow::Borrowed(acl) })
    }
}

impl Securable {
    /// The object whose ACL applies: the element of an array type, the range of a multirange, or the system relation of
    /// a layout.
    pub fn canonical(self) -> Securable {
        let oid = match self {
            Securable::Type(oid) => oid,
            Securable::Relation(oid) => return Securable::Relation(builtin::listed_oid(oid)),
            other => return other,
        };
        let ty = SqlType::from(oid);
        let is_array = types::by_oid(oid).is_none_or(|entry| entry.is_array());
        let element = ty.element().filter(|_| is_array).unwrap_or(ty).oid;
        match ObjectId::of_type(element) {
            Some(ObjectId::Type(defined)) => Securable::Type(defined),
            _ => Securable::Type(element),
        }
    }

    /// The descriptor that stores the ACL; `None` for a built-in object.
    pub fn descriptor(&self) -> Option<DescriptorId> {
        let is_stored = |oid: &Oid| oid.0 >= FIRST_USER_OID && !oid.is_extension_type();
        match *self {
            Securable::Database(oid) => Some((DescriptorKind::Database, oid)),
            Securable::Schema(oid) => (!builtin::is_builtin_schema(oid)).then_some((DescriptorKind::Schema, oid)),
            Securable::Relation(oid) => is_stored(&oid).then_some((DescriptorKind::Relation, oid)),
            Securable::Routine(oid) => is_stored(&oid).then_some((DescriptorKind::Routine, oid)),
            Securable::Type(oid) => {
                ObjectId::of_type(oid).filter(|ty| is_stored(&ty.age_order())).map(ObjectId::descriptor)
            }
            Securable::Language(_) | Securable::Tablespace(_) | Securable::Parameter(_) => None,
        }
    }

    /// True for a built-in object that belongs to the cluster. Its ACL is stored with its owner, not with a database.
    pub fn is_shared(&self) -> bool {
        matches!(self, Securable::Tablespace(_) | Securable::Parameter(_))
    }

    pub fn tablespace(name: &str) -> Option<Securable> {
        TABLESPACES.iter().find(|(_, known)| *known == name).map(|(oid, _)| Securable::Tablespace(*oid))
    }

    /// A language that is not reserved for superusers.
    pub fn trusted_language(name: &str) -> Option<Securable> {
        TRUSTED_LANGUAGES.iter().find(|(_, known)| *known == name).map(|(oid, _)| Securable::Language(*oid))
    }
}

impl Catalog {
    /// `None` if a user object does not exist. Built-in objects are taken to exist.
    pub fn protection(&self, database: Oid, object: &Securable) -> Option<Protection<'_>> {
        let object = object.clone().canonical();
        let Some(id) = object.descriptor() else { return Some(self.builtin_protection(database, &object)) };
        match (&object, &self.entry(id)?.descriptor) {
            (Securable::Type(_), Descriptor::Relation(table)) => {
                Some(Protection { class: AclClass::Type, owner: table.owner, acl: Cow::Borrowed(&table.row_type_acl) })
            }
            (_, descriptor) => descriptor.protection(),
        }
    }

    fn builtin_protection(&self, database: Oid, object: &Securable) -> Protection<'_> {
        let class = match object {
            Securable::Database(_) => AclClass::Database,
            Securable::Schema(_) => AclClass::Schema,
            Securable::Relation(_) => AclClass::Table,
            Securable::Routine(_) => AclClass::Routine,
            Securable::Type(_) => AclClass::Type,
            Securable::Language(_) => AclClass::Language,
            Securable::Tablespace(_) => AclClass::Tablespace,
            Securable::Parameter(_) => AclClass::Parameter,
        };
        let changed = match object.is_shared() {
            true => self.role_by_oid(ROOT).map(|root| &root.builtin_acls),
            false => self.database_by_oid(database).map(|database| &database.builtin_acls),
        };
        let changed = changed.into_iter().flatten().find(|(known, _)| known == object);
        let acl = match changed {
            Some((_, stored)) => builtin::acls::changed(object, stored),
            None => Cow::Owned(builtin::acls::initial(object)),
        };
        Protection { class, owner: ROOT, acl }
    }

    /// The kind and the unqualified name of an object, for messages.
    pub fn securable_name(&self, database: Oid, object: &Securable) -> (&'static str, String) {
        let listed = |list: &[(Oid, &'static str)], oid: &Oid| {
            list.iter().find(|(known, _)| known == oid).map(|(_, name)| *name)
        };
        let (kind, name) = match object {
            Securable::Database(oid) => ("database", self.database_by_oid(*oid).map(|it| it.name.as_str())),
            Securable::Schema(oid) => ("schema", Some(self.schema_name(*oid))),
            Securable::Relation(oid) => {
                let table = self.table(*oid);
                let is_system_view = builtin::virtual_relations::by_oid(*oid).is_some_and(|it| it.relkind == 'v');
                let kind = table.filter(|_| !is_system_view).map_or("view", |table| table.kind_name());
                (kind, table.map(|table| table.name.as_str()))
            }
            Securable::Routine(oid) => match self.routine(*oid) {
                Some(routine) => (routine.kind_name(), Some(routine.name.as_str())),
                None => ("function", functions::by_id(FunctionId(oid.0)).map(|entry| entry.name)),
            },
            Securable::Type(oid) => return ("type", self.type_identity(database, *oid).unwrap_or_default().1),
            Securable::Language(oid) => ("language", listed(&TRUSTED_LANGUAGES, oid)),
            Securable::Tablespace(oid) => ("tablespace", listed(&TABLESPACES, oid)),
            Securable::Parameter(name) => ("parameter", Some(name.as_str())),
        };
        (kind, name.unwrap_or_default().to_owned())
    }

    /// The databases, schemas and relations on which PUBLIC still has all privileges because an earlier release made them.
    pub fn legacy_objects(&self) -> impl Iterator<Item = &Descriptor> {
        self.marked(Mark::LegacyPrivileges)
    }
}
