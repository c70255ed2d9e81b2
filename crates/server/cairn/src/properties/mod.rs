//! The inventory of what a database carries besides its schema and its rows: its owner, privileges and settings, and the
//! attributes and memberships of its roles.
//!
//! It is read from the system catalogs, so it has the same form for PostgreSQL and for Cairn. `cairn migrate` copies and
//! compares it, and `cairn branch diff` compares it. The server makes branches and restores, and a test in `tests/manual.rs`
//! requires that they keep each kind of [`Property`].

mod property;
mod roles;
mod settings;

use std::collections::{BTreeMap, BTreeSet};

pub use self::property::{Attribute, Origin, Property, Value};
pub use self::settings::is_foreign_locale;
use crate::peer::{DATABASE, Peer};
use crate::verb::Failure;

/// The value of [`Property::Privileges`] for a grantee that has none.
const NO_PRIVILEGES: &str = "NONE";

/// A property that is absent has no entry.
#[derive(Clone, Default, PartialEq)]
pub struct Properties(pub BTreeMap<Property, Value>);

impl Properties {
    /// Those that are stored with the database of the connection.
    pub async fn of_database(peer: &Peer) -> Result<Properties, Failure> {
        let mut properties = Properties::default();
        properties.add_access(peer).await?;
        properties.0.extend(settings::of_database(peer).await?);
        Ok(properties)
    }

    /// Also those that the server and these roles give to the sessions of the database. Cairn's own settings are left out.
    pub async fn in_effect(peer: &Peer, roles: &BTreeSet<String>) -> Result<Properties, Failure> {
        let mut properties = Properties::default();
        properties.add_access(peer).await?;
        properties.0.extend(settings::in_effect(peer, roles).await?);
        properties.0.extend(roles::read(peer, roles).await?);
        Ok(properties)
    }

    pub fn has(&self, role: &str, attribute: Attribute) -> bool {
        self.0.contains_key(&Property::Attribute { role: role.to_owned(), attribute })
    }

    async fn add_access(&mut self, peer: &Peer) -> Result<(), Failure> {
        let query = format!(
            "SELECT rolname, rolsuper, datacl IS NULL, nullif(datconnlimit, -1), CASE WHEN datistemplate THEN 'true' END,
                 shobj_description(d.oid, 'pg_database')
             FROM pg_database d JOIN pg_roles r ON r.oid = datdba WHERE d.oid = {DATABASE}"
        );
        let [owner, is_superuser, has_no_acl, limit, is_template, comment] =
            peer.rows(&query).await?.pop().unwrap_or_default();
        let options =
            [(Property::ConnectionLimit, limit), (Property::IsTemplate, is_template), (Property::Comment, comment)];
        self.0.extend(
            options.into_iter().filter(|(_, text)| !text.is_empty()).map(|(it, text)| (it, Value::chosen(text))),
        );

        let origin = |is_default: &str| if is_default == "t" { Origin::Default } else { Origin::Chosen };
        let mut held = privileges(peer).await?;
        // The owner's are listed only if it has given one up.
        let of_owner = held.remove(&Some(owner.clone())).unwrap_or_default();
        if of_owner.len() < ["CONNECT", "CREATE", "TEMPORARY"].len() {
            held.insert(Some(owner.clone()), of_owner);
        }
        held.entry(None).or_default();
        for (grantee, list) in held {
            let text = if list.is_empty() { NO_PRIVILEGES.to_owned() } else { list.join(", ") };
            self.0.insert(Property::Privileges { grantee }, Value { text, origin: origin(&has_no_acl) });
        }
        self.0.insert(Property::Owner, Value { text: owner, origin: origin(&is_superuser) });
        Ok(())
    }
}

/// The privileges on the database itself, by grantee. `None` is PUBLIC.
async fn privileges(peer: &Peer) -> Result<BTreeMap<Option<String>, Vec<String>>, Failure> {
    let query = format!(
        "SELECT CASE WHEN grantee <> 0 THEN pg_get_userbyid(grantee) END,
             privilege_type || CASE WHEN bool_or(is_grantable) THEN ' WITH GRANT OPTION' ELSE '' END
         FROM (SELECT coalesce(datacl, acldefault('d', datdba)) AS acl FROM pg_database WHERE oid = {DATABASE}) d,
             aclexplode(CASE WHEN cardinality(acl) > 0 THEN acl END)
         GROUP BY grantee, privilege_type ORDER BY privilege_type"
    );
    let mut held: BTreeMap<Option<String>, Vec<String>> = BTreeMap::new();
    for [grantee, privilege] in peer.rows(&query).await? {
        held.entry(Some(grantee).filter(|name| !name.is_empty())).or_default().push(privilege);
    }
    Ok(held)
}
