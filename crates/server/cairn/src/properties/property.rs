//! The kinds of properties, with their names and the statements that set them.

use std::fmt;

use postgres_protocol::escape::{escape_identifier, escape_literal};

/// The order is one in which they can be created.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Property {
    Role(String),
    /// The value is a clause of ALTER ROLE.
    Attribute {
        role: String,
        attribute: Attribute,
    },
    /// The value has the options of GRANT.
    Membership {
        group: String,
        member: String,
    },
    Owner,
    /// Those on the database itself. `None` is PUBLIC.
    Privileges {
        grantee: Option<String>,
    },
    ConnectionLimit,
    IsTemplate,
    Comment,
    /// The default for the sessions of one role in the database, or of all.
    Setting {
        role: Option<String>,
        name: String,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Attribute {
    Password,
    Login,
    ValidUntil,
    ConnectionLimit,
    NoInherit,
    BypassRls,
    CreateDb,
    CreateRole,
    Replication,
    Superuser,
}

#[derive(Clone, PartialEq)]
pub struct Value {
    pub text: String,
    pub origin: Origin,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// A new database of the server has it.
    Default,
    /// A role has this setting in all databases.
    Role,
    Chosen,
    /// The value cannot be read, and the text says why.
    Hidden,
}

impl Value {
    pub(super) fn chosen(text: String) -> Value {
        Value { text, origin: Origin::Chosen }
    }
}

impl Attribute {
    /// The words with which its clause begins, and the clause that removes it.
    fn clauses(self) -> (&'static str, &'static str) {
        match self {
            Attribute::Password => ("PASSWORD", "PASSWORD NULL"),
            Attribute::Login => ("LOGIN", "NOLOGIN"),
            Attribute::ValidUntil => ("VALID UNTIL", "VALID UNTIL 'infinity'"),
            Attribute::ConnectionLimit => ("CONNECTION LIMIT", "CONNECTION LIMIT -1"),
            Attribute::NoInherit => ("NOINHERIT", "INHERIT"),
            Attribute::BypassRls => ("BYPASSRLS", "NOBYPASSRLS"),
            Attribute::CreateDb => ("CREATEDB", "NOCREATEDB"),
            Attribute::CreateRole => ("CREATEROLE", "NOCREATEROLE"),
            Attribute::Replication => ("REPLICATION", "NOREPLICATION"),
            Attribute::Superuser => ("SUPERUSER", "NOSUPERUSER"),
        }
    }
}

impl Property {
    /// The statements that give it this value in `database`, or remove it. A role's settings for all databases are changed only
    /// with `alters_role`.
    pub fn statements(&self, value: Option<&Value>, database: &str, alters_role: bool) -> String {
        let (database, text) = (escape_identifier(database), value.map(|it| it.text.as_str()));
        match self {
            Property::Role(name) => {
                format!("{} ROLE {}", if value.is_some() { "CREATE" } else { "DROP" }, escape_identifier(name))
            }
            Property::Attribute { role, attribute } => {
                format!("ALTER ROLE {} {}", escape_identifier(role), text.unwrap_or(attribute.clauses().1))
            }
            Property::Membership { group, member } => {
                let (group, member) = (escape_identifier(group), escape_identifier(member));
                let grant = text.map(|options| format!("GRANT {group} TO {member} {options}"));
                format!("REVOKE {group} FROM {member}; {}", grant.unwrap_or_default())
            }
            Property::Owner => {
                format!(
                    "ALTER DATABASE {database} OWNER TO {}",
                    text.map_or("CURRENT_USER".to_owned(), escape_identifier)
                )
            }
            Property::Privileges { grantee } => {
                let grantee = grantee.as_deref().map_or("PUBLIC".to_owned(), escape_identifier);
                let held = text.filter(|text| *text != super::NO_PRIVILEGES).into_iter().flat_map(|it| it.split(", "));
                held.fold(format!("REVOKE ALL ON DATABASE {database} FROM {grantee}"), |earlier, held| {
                    let (privilege, option) = held.split_once(' ').unwrap_or((held, ""));
                    format!("{earlier}; GRANT {privilege} ON DATABASE {database} TO {grantee} {option}")
                })
            }
            Property::ConnectionLimit => format!("ALTER DATABASE {database} CONNECTION LIMIT {}", text.unwrap_or("-1")),
            Property::IsTemplate => format!("ALTER DATABASE {database} IS_TEMPLATE {}", value.is_some()),
            Property::Comment => {
                format!("COMMENT ON DATABASE {database} IS {}", text.map_or("NULL".to_owned(), escape_literal))
            }
            Property::Setting { role: None, name } => format!("ALTER DATABASE {database} {}", assignment(name, text)),
            Property::Setting { role: Some(role), name } => {
                let alter = format!("ALTER ROLE {}", escape_identifier(role));
                match alters_role && value.is_none_or(|value| value.origin == Origin::Role) {
                    true => format!(
                        "{alter} IN DATABASE {database} {}; {alter} {}",
                        assignment(name, None),
                        assignment(name, text)
                    ),
                    false => format!("{alter} IN DATABASE {database} {}", assignment(name, text)),
                }
            }
        }
    }
}

fn assignment(name: &str, text: Option<&str>) -> String {
    let sql_name = name.split('.').map(|part| escape_identifier(&part.to_lowercase())).collect::<Vec<_>>().join(".");
    let Some(text) = text else { return format!("RESET {sql_name}") };
    let items = super::settings::list_of(name, text).unwrap_or_else(|| vec![text.to_owned()]);
    format!("SET {sql_name} = {}", items.iter().map(|item| escape_literal(item)).collect::<Vec<_>>().join(", "))
}

/// The name by which a user accepts a difference.
impl fmt::Display for Property {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Property::Role(name) => write!(f, "ROLE {name}"),
            Property::Attribute { role, attribute } => write!(f, "{} OF ROLE {role}", attribute.clauses().0),
            Property::Membership { group, member } => write!(f, "GRANT {group} TO {member}"),
            Property::Owner => write!(f, "DATABASE OWNER"),
            Property::Privileges { grantee } => {
                write!(f, "DATABASE PRIVILEGES OF {}", grantee.as_deref().unwrap_or("PUBLIC"))
            }
            Property::ConnectionLimit => write!(f, "DATABASE CONNECTION LIMIT"),
            Property::IsTemplate => write!(f, "DATABASE IS_TEMPLATE"),
            Property::Comment => write!(f, "DATABASE COMMENT"),
            Property::Setting { role: None, name } => write!(f, "SETTING {name}"),
            Property::Setting { role: Some(role), name } => write!(f, "SETTING {name} OF ROLE {role}"),
        }
    }
}
