//! The setting `server_version`. It is chosen at login, because the client reads it only then.

use catalog::{DatabaseDescriptor, RoleDescriptor, ServerVersion};
use keyspace::cluster_version::V9;
use sqlstate::{SqlError, SqlResult};

use crate::ids::IDS;
use crate::{ClusterValues, SettingId, Settings, check, definition, definitions};

pub const SERVER_VERSION: &str = "server_version";

/// The version of a new session. The sources have their usual precedence, and [`Settings::at_login`] reports invalid values.
pub fn choose_version(
    cluster: &ClusterValues,
    database: &DatabaseDescriptor,
    role: &RoleDescriptor,
    client: &[(String, String)],
) -> ServerVersion {
    let sources = [&database.settings[..], &role.settings[..], database.settings_of(role.oid), client];
    let assigned = sources.into_iter().flatten().filter(|(name, _)| name.eq_ignore_ascii_case(SERVER_VERSION));
    let texts = cluster.text(SERVER_VERSION).into_iter().chain(assigned.map(|(_, text)| text.clone()));
    texts.rev().find_map(|text| check::server_version(&text).ok()).unwrap_or_default()
}

/// Fails if a value of this setting must not be stored yet, because the previous release would not accept it.
pub fn check_storable(name: &str, cluster_version: u32) -> SqlResult<()> {
    let is_new = |id: SettingId| id == IDS.server_version || id.definition().since > ServerVersion::V15;
    if cluster_version < V9 && definition::find(name).is_some_and(is_new) {
        return Err(SqlError::needs_cluster_version(format!("parameter \"{name}\""), V9));
    }
    Ok(())
}

impl Settings {
    /// The settings of SHOW ALL and `pg_settings`.
    pub fn listed(&self) -> Vec<SettingId> {
        let all = (0..definitions().len()).map(|at| SettingId(at as u16));
        all.filter(|id| self.has(*id) && !id.definition().hidden).collect()
    }

    /// A setting of the session's version.
    pub(crate) fn find(&self, name: &str) -> Option<SettingId> {
        definition::find(name).filter(|id| self.has(*id))
    }

    fn has(&self, id: SettingId) -> bool {
        id.definition().since <= self.active.server_version
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_new_settings_are_not_stored_beside_the_previous_release() {
        for name in ["Server_Version", "io_combine_limit"] {
            assert_eq!(check_storable(name, V9 - 1).unwrap_err().state(), "0A000");
            assert!(check_storable(name, V9).is_ok());
        }
        assert!(check_storable("work_mem", V9 - 1).is_ok());
    }
}
