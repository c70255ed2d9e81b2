//! The setting `server_version`. It is chosen at login, because the client reads it only then.

use catalog::{DatabaseDescriptor, RoleDescriptor, ServerVersion};

use crate::{ClusterValues, SettingId, Settings, check, definition, definitions};

const SERVER_VERSION: &str = "server_version";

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
