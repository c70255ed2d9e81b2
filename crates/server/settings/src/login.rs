//! The settings that a session starts with: those of its database, of its role and of its start-up message.

use std::sync::Arc;

use catalog::{Catalog, DatabaseDescriptor, RoleDescriptor, ServerVersion};
use sqlstate::{SqlError, SqlResult};

use crate::ids::IDS;
use crate::{ClusterValues, SessionMemory, Settings, Source, Value, check, definition};

impl Settings {
    /// `fixed` are the server's own values, `client` those of the start-up message. An invalid value of the client is an
    /// error. An invalid stored value is returned as a warning, so that it cannot lock its role out. `cluster` is `None` for
    /// the session of a job, whose `client` values come from the server.
    pub fn at_login(
        catalog: &Catalog,
        role: &RoleDescriptor,
        database: &DatabaseDescriptor,
        fixed: &[(&str, &str)],
        client: &[(String, String)],
        cluster: Option<Arc<ClusterValues>>,
    ) -> SqlResult<(Settings, Vec<SqlError>)> {
        let locale = [("lc_collate", database.collate()), ("lc_ctype", database.ctype())];
        let mut settings = Settings::new(&[fixed, &locale[..]].concat());
        settings.start.insert(IDS.session_authorization, (Value::role(role), Source::Server));
        settings.login = Some((role.oid, database.oid));
        settings.refresh();
        let stored = [
            (Source::Database, &database.settings[..]),
            (Source::Role, &role.settings[..]),
            (Source::RoleInDatabase, database.settings_of(role.oid)),
        ];
        let mut warnings = Vec::new();
        for (source, list) in stored {
            for (name, text) in list {
                warnings.extend(settings.set_at_start(catalog, name, text, source).err());
            }
        }
        let source = if cluster.is_some() { Source::Client } else { Source::Job };
        // The values of ALTER SYSTEM limit what the client may request.
        if let Some(cluster) = cluster {
            settings.set_cluster(cluster);
        }
        for (name, text) in client {
            settings.set_at_start(catalog, name, text, source)?;
        }
        settings.memory = SessionMemory::new(settings.active.statement_memory);
        Ok((settings, warnings))
    }
}

/// Checks the assignment of an `ALTER ROLE … SET` or `ALTER DATABASE … SET`, and returns the name to store.
pub fn stored_name(catalog: &Catalog, name: &str, text: &str) -> SqlResult<String> {
    if definition::find(name) == Some(IDS.server_version) {
        check::server_version(text)?;
    } else {
        // The sessions that get the value may have a later version than this one.
        let newest = ServerVersion::V18.number().to_string();
        Settings::new(&[("server_version_num", newest.as_str())]).set(catalog, name, text, false)?;
    }
    Ok(definition::find(name).map_or(name, |id| id.definition().name).to_owned())
}
