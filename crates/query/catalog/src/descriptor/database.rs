//! Databases, schemas and comments.

use keyspace::TableId;
use types::{Collation, CollationRules, Oid, OrderVersion};

use super::{Acl, BuiltinAcls, DefaultAcl};

/// The locale of a database that was created without one.
const DEFAULT_LOCALE: &str = "C.UTF-8";

/// The storage ids from here to [`LAST_RESERVED_STORAGE`] have fixed uses, and must never be allocated. The large objects of a
/// database are at this id plus its OID.
pub const FIRST_RESERVED_STORAGE: TableId = TableId(1 << 47);

/// The storage id of the change notes.
pub const LAST_RESERVED_STORAGE: TableId = TableId(1 << 48);

/// Names and values of the settings that new sessions start with.
pub type StoredSettings = Vec<(String, String)>;

#[derive(Clone, Debug, PartialEq)]
pub struct DatabaseDescriptor {
    pub oid: Oid,
    pub name: String,
    pub owner: Oid,
    /// `LC_COLLATE`; `None` is the default.
    pub collate: Option<String>,
    /// `LC_CTYPE`; `None` is the default.
    pub ctype: Option<String>,
    /// Set for the provider ICU. It decides the order instead of `collate`.
    pub icu_locale: Option<String>,
    /// Set for the provider `builtin`, whose order is that of the code points.
    pub builtin_locale: Option<String>,
    pub order_version: OrderVersion,
    pub is_template: bool,
    /// `ALLOW_CONNECTIONS false`.
    pub refuses_connections: bool,
    pub connection_limit: Option<i32>,
    /// `ALTER DATABASE … SET`.
    pub settings: StoredSettings,
    /// `ALTER ROLE … IN DATABASE … SET`, by role. No list is empty.
    pub role_settings: Vec<(Oid, StoredSettings)>,
    pub acl: Acl,
    pub default_acls: Vec<DefaultAcl>,
    pub builtin_acls: BuiltinAcls,
    /// The storage of its large objects, if they were copied or restored. Otherwise that follows from the OID.
    pub large_objects: Option<TableId>,
    /// A large object has had a comment, so `pg_description` must look for such comments.
    pub has_large_object_comments: bool,
    /// When the branch is dropped, in microseconds since 2000.
    pub expires_at: Option<i64>,
}

impl DatabaseDescriptor {
    /// A database with default options.
    pub fn new(oid: Oid, name: &str, owner: Oid) -> DatabaseDescriptor {
        DatabaseDescriptor {
            oid,
            name: name.to_owned(),
            owner,
            collate: None,
            ctype: None,
            icu_locale: None,
            builtin_locale: None,
            order_version: OrderVersion::V1,
            is_template: false,
            refuses_connections: false,
            connection_limit: None,
            settings: Vec::new(),
            role_settings: Vec::new(),
            acl: Acl::default(),
            default_acls: Vec::new(),
            builtin_acls: Vec::new(),
            large_objects: None,
            has_large_object_comments: false,
            expires_at: None,
        }
    }

    /// The first large object of a database needs no catalog change, because the default is beyond all allocated ids.
    pub fn large_object_storage(&self) -> TableId {
        self.large_objects.unwrap_or(TableId(FIRST_RESERVED_STORAGE.0 + u64::from(self.oid.0)))
    }

    pub fn collate(&self) -> &str {
        self.collate.as_deref().unwrap_or(DEFAULT_LOCALE)
    }

    /// Whether only ASCII characters are letters under the default collation.
    pub fn has_ascii_ctype(&self) -> bool {
        let ctype = self.builtin_locale.as_deref().unwrap_or(self.ctype());
        self.order_version == types::OrderVersion::V2 && self.icu_locale.is_none() && ctype == "C"
    }

    /// Text search follows `LC_CTYPE` under every provider.
    pub fn text_search_rules(&self) -> types::text_search::Rules {
        let version = self.order_version;
        types::text_search::Rules {
            version,
            has_ascii_ctype: version == types::OrderVersion::V2 && self.ctype() == "C",
        }
    }

    pub fn ctype(&self) -> &str {
        self.ctype.as_deref().unwrap_or(DEFAULT_LOCALE)
    }

    /// The default collation of its text, which never changes. [`Catalog::default_collation`](crate::Catalog::default_collation)
    /// caches it.
    pub fn collation(&self) -> Collation {
        let rules = match (&self.icu_locale, &self.builtin_locale) {
            (Some(locale), _) => CollationRules::icu(locale, true).ok(),
            (None, Some(_)) => None,
            (None, None) => CollationRules::libc(self.collate(), self.order_version).ok().flatten(),
        };
        rules.map_or(Collation::DEFAULT, |rules| Collation::of_database(rules, self.order_version))
    }

    /// The settings of a role in this database.
    pub fn settings_of(&self, role: Oid) -> &[(String, String)] {
        self.role_settings.iter().find(|(oid, _)| *oid == role).map_or(&[][..], |(_, settings)| &settings[..])
    }

    pub fn set_settings_of(&mut self, role: Oid, settings: StoredSettings) {
        self.role_settings.retain(|(oid, _)| *oid != role);
        if !settings.is_empty() {
            self.role_settings.push((role, settings));
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct SchemaDescriptor {
    pub oid: Oid,
    pub database: Oid,
    pub name: String,
    pub owner: Oid,
    pub acl: Acl,
}

impl SchemaDescriptor {
    pub fn new(oid: Oid, database: Oid, name: &str, owner: Oid) -> SchemaDescriptor {
        SchemaDescriptor { oid, database, name: name.to_owned(), owner, acl: Acl::default() }
    }

    /// The schema for the temporary objects of a session.
    pub fn temporary(oid: Oid, database: Oid, session: u32, owner: Oid) -> SchemaDescriptor {
        SchemaDescriptor::new(oid, database, &format!("{TEMPORARY_PREFIX}{session}"), owner)
    }

    pub fn is_temporary(&self) -> bool {
        self.name.starts_with(TEMPORARY_PREFIX)
    }
}

/// CREATE SCHEMA rejects names that begin with `pg_`, so no permanent schema has this prefix.
const TEMPORARY_PREFIX: &str = "pg_temp_";

/// The comments on an object and its columns. They are stored apart from the object, so that COMMENT invalidates no plan.
#[derive(Clone, Debug, PartialEq)]
pub struct CommentDescriptor {
    /// The OID that `pg_description.objoid` shows.
    pub object: Oid,
    /// Sorted by attribute number; 0 is the object itself.
    pub texts: Vec<(i16, String)>,
}
