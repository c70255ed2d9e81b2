//! Access control lists, and the objects that have one.

use std::ops::{BitAnd, BitOr, BitOrAssign, Sub};

use types::Oid;

use crate::server_version::ServerVersion;

/// The grantee that stands for every role.
pub const PUBLIC_ROLE: Oid = Oid(0);

/// A set of privileges. The bits are stored, and are those of PostgreSQL's `AclMode`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Privileges(pub(crate) u32);

/// The keyword and the `aclitem` letter of each privilege, by its bit.
const NAMES: [(&str, char); 15] = [
    ("INSERT", 'a'),
    ("SELECT", 'r'),
    ("UPDATE", 'w'),
    ("DELETE", 'd'),
    ("TRUNCATE", 'D'),
    ("REFERENCES", 'x'),
    ("TRIGGER", 't'),
    ("EXECUTE", 'X'),
    ("USAGE", 'U'),
    ("CREATE", 'C'),
    ("TEMPORARY", 'T'),
    ("CONNECT", 'c'),
    ("SET", 's'),
    ("ALTER SYSTEM", 'A'),
    ("MAINTAIN", 'm'),
];

impl Privileges {
    pub const NONE: Privileges = Privileges(0);
    pub const EVERY: Privileges = Privileges((1 << NAMES.len()) - 1);
    pub const INSERT: Privileges = Privileges(1 << 0);
    pub const SELECT: Privileges = Privileges(1 << 1);
    pub const UPDATE: Privileges = Privileges(1 << 2);
    pub const DELETE: Privileges = Privileges(1 << 3);
    pub const TRUNCATE: Privileges = Privileges(1 << 4);
    pub const REFERENCES: Privileges = Privileges(1 << 5);
    pub const TRIGGER: Privileges = Privileges(1 << 6);
    pub const EXECUTE: Privileges = Privileges(1 << 7);
    pub const USAGE: Privileges = Privileges(1 << 8);
    pub const CREATE: Privileges = Privileges(1 << 9);
    pub const TEMPORARY: Privileges = Privileges(1 << 10);
    pub const CONNECT: Privileges = Privileges(1 << 11);
    pub const SET: Privileges = Privileges(1 << 12);
    pub const ALTER_SYSTEM: Privileges = Privileges(1 << 13);
    pub const MAINTAIN: Privileges = Privileges(1 << 14);

    /// The privilege with this keyword, in any case.
    pub fn named(keyword: &str) -> Option<Privileges> {
        let keyword = if keyword.eq_ignore_ascii_case("temp") { "temporary" } else { keyword };
        NAMES.iter().position(|(name, _)| name.eq_ignore_ascii_case(keyword)).map(|bit| Privileges(1 << bit))
    }

    pub fn is_empty(self) -> bool {
        self == Privileges::NONE
    }

    pub fn contains(self, other: Privileges) -> bool {
        self & other == other
    }

    pub fn intersects(self, other: Privileges) -> bool {
        !(self & other).is_empty()
    }

    /// Each privilege of the set, with its keyword and its letter.
    pub fn each(self) -> impl Iterator<Item = (Privileges, &'static str, char)> {
        let all = NAMES.into_iter().enumerate().map(|(bit, (name, letter))| (Privileges(1 << bit), name, letter));
        all.filter(move |(privilege, ..)| self.contains(*privilege))
    }
}

impl BitOr for Privileges {
    type Output = Privileges;

    fn bitor(self, other: Privileges) -> Privileges {
        Privileges(self.0 | other.0)
    }
}

impl BitOrAssign for Privileges {
    fn bitor_assign(&mut self, other: Privileges) {
        self.0 |= other.0;
    }
}

impl BitAnd for Privileges {
    type Output = Privileges;

    fn bitand(self, other: Privileges) -> Privileges {
        Privileges(self.0 & other.0)
    }
}

impl Sub for Privileges {
    type Output = Privileges;

    fn sub(self, other: Privileges) -> Privileges {
        Privileges(self.0 & !other.0)
    }
}

/// The privileges that one role has granted to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AclItem {
    pub grantee: Oid,
    pub grantor: Oid,
    pub privileges: Privileges,
    /// The subset that was granted WITH GRANT OPTION.
    pub grantable: Privileges,
}

impl AclItem {
    /// An item without grant options.
    pub fn new(grantee: Oid, grantor: Oid, privileges: Privileges) -> AclItem {
        AclItem { grantee, grantor, privileges, grantable: Privileges::NONE }
    }

    /// The item as a server version shows it. The owner of a table always has MAINTAIN, which only version 18 lists among the
    /// owner's default privileges.
    pub fn shown_in(self, version: ServerVersion) -> AclItem {
        let is_of_table_owner =
            self.grantee == self.grantor && self.privileges.intersects(Privileges::TRUNCATE | Privileges::TRIGGER);
        match version >= ServerVersion::V18 && is_of_table_owner {
            true => AclItem { privileges: self.privileges | Privileges::MAINTAIN, ..self },
            false => self,
        }
    }

    /// Merges each item into the first one that has the same grantee and grantor.
    pub fn merge(items: &mut Vec<AclItem>) {
        for item in std::mem::take(items) {
            match items.iter_mut().find(|known| (known.grantee, known.grantor) == (item.grantee, item.grantor)) {
                Some(known) => {
                    known.privileges |= item.privileges;
                    known.grantable |= item.grantable;
                }
                None => items.push(item),
            }
        }
    }
}

/// The access control list of an object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acl {
    /// `None` until the first GRANT or REVOKE: the defaults of the object's class apply.
    pub items: Option<Vec<AclItem>>,
    /// The object was created before the cluster enforced privileges, so it began with all of them granted to PUBLIC. The
    /// first REVOKE from PUBLIC clears this.
    pub is_legacy: bool,
}

impl Acl {
    /// What a descriptor without an ACL decodes to.
    pub const LEGACY: Acl = Acl { items: None, is_legacy: true };

    pub fn of(items: Vec<AclItem>) -> Acl {
        Acl { items: Some(items), is_legacy: false }
    }
}

/// An object on which privileges can be granted. Columns are reached through their relation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Securable {
    Database(Oid),
    Schema(Oid),
    /// A table, view or sequence.
    Relation(Oid),
    /// A built-in or user-defined function, aggregate or procedure.
    Routine(Oid),
    /// Any type. An array or multirange has the privileges of its element or range.
    Type(Oid),
    Language(Oid),
    Tablespace(Oid),
    /// A configuration parameter, by its name in lower case.
    Parameter(String),
}

/// Determines which privileges an object can have, and which of them PUBLIC has by default.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AclClass {
    Table,
    Column,
    Sequence,
    Database,
    Schema,
    Routine,
    Type,
    Language,
    Tablespace,
    Parameter,
    LargeObject,
}

impl AclClass {
    /// The meaning of ALL PRIVILEGES in PostgreSQL 15.
    pub fn all(self) -> Privileges {
        use Privileges as P;
        match self {
            AclClass::Table => AclClass::Column.all() | P::DELETE | P::TRUNCATE | P::TRIGGER,
            AclClass::Column => P::INSERT | P::SELECT | P::UPDATE | P::REFERENCES,
            AclClass::Sequence => P::SELECT | P::UPDATE | P::USAGE,
            AclClass::Database => P::CREATE | P::TEMPORARY | P::CONNECT,
            AclClass::Schema => P::USAGE | P::CREATE,
            AclClass::Routine => P::EXECUTE,
            AclClass::Type | AclClass::Language => P::USAGE,
            AclClass::Tablespace => P::CREATE,
            AclClass::LargeObject => P::SELECT | P::UPDATE,
            AclClass::Parameter => P::SET | P::ALTER_SYSTEM,
        }
    }

    /// The privileges that can be granted by name. They are the meaning of ALL PRIVILEGES in PostgreSQL 18.
    pub fn valid(self) -> Privileges {
        if self == AclClass::Table { self.all() | Privileges::MAINTAIN } else { self.all() }
    }

    /// What PUBLIC has on a new object.
    pub fn public_default(self) -> Privileges {
        match self {
            AclClass::Database => Privileges::TEMPORARY | Privileges::CONNECT,
            AclClass::Routine | AclClass::Type | AclClass::Language => self.all(),
            _ => Privileges::NONE,
        }
    }

    /// The ACL of a new object (`acldefault`).
    pub fn default_items(self, owner: Oid) -> Vec<AclItem> {
        let of_owner = if self == AclClass::Column { Privileges::NONE } else { self.all() };
        let mut items =
            vec![AclItem::new(PUBLIC_ROLE, owner, self.public_default()), AclItem::new(owner, owner, of_owner)];
        items.retain(|item| !item.privileges.is_empty());
        items
    }
}

/// The result of ALTER DEFAULT PRIVILEGES for one role, schema and class: a row of `pg_default_acl`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DefaultAcl {
    pub oid: Oid,
    /// It applies to the objects that this role creates.
    pub role: Oid,
    /// An entry for a schema adds to the one for the whole database, which replaces the defaults of the class.
    pub schema: Option<Oid>,
    pub class: AclClass,
    pub items: Vec<AclItem>,
}

impl DefaultAcl {
    /// The items with which the entry would have no effect.
    pub fn initial_items(&self) -> Vec<AclItem> {
        if self.schema.is_some() { Vec::new() } else { self.class.default_items(self.role) }
    }
}

/// The ACLs of built-in objects that GRANT or REVOKE has changed. These objects have no stored descriptor.
pub type BuiltinAcls = Vec<(Securable, Acl)>;
