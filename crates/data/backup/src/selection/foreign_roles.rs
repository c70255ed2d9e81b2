//! What decides the results in a database, but is stored outside it: the settings and the memberships of its roles.
//!
//! The restore of one database changes no role. In another cluster, the roles of the same names may differ from the backup's.

use std::collections::BTreeSet;

use catalog::{DatabaseDescriptor, Descriptor, RoleDescriptor};
use sqlstate::{SqlError, SqlResult};
use types::Oid;

use super::oids::Renumbering;

/// Makes the settings that the cluster's roles lack settings of those roles in this database.
pub(super) fn add_role_settings(oids: &Renumbering<'_>, database: &mut DatabaseDescriptor) {
    for (role, namesake) in namesakes(oids) {
        let mut settings = database.settings_of(role.oid).to_vec();
        for setting in role.settings.iter().filter(|setting| !namesake.settings.contains(setting)) {
            if settings.iter().all(|(name, _)| !name.eq_ignore_ascii_case(&setting.0)) {
                settings.push(setting.clone());
            }
        }
        database.set_settings_of(role.oid, settings);
    }
}

/// Fails if a policy of `members` would no longer apply to a role, because the cluster lacks a membership.
pub(super) fn require_memberships(oids: &Renumbering<'_>, members: &[Descriptor]) -> SqlResult<()> {
    let mut groups = BTreeSet::new();
    for member in members {
        if let Descriptor::Relation(table) = member {
            groups.extend(table.policies.iter().flat_map(|policy| policy.roles.iter().copied()));
        }
    }
    for (group, new_group) in namesakes(oids).filter(|(group, _)| groups.contains(&group.oid)) {
        for (role, new_role) in namesakes(oids).filter(|(role, _)| !role.superuser) {
            // A membership does not depend on a database.
            if oids.source.principal(Oid(0), role.oid).has_privileges_of(group.oid)
                && !oids.target.principal(Oid(0), new_role.oid).has_privileges_of(new_group.oid)
            {
                let (role, group) = (&role.name, &group.name);
                let message = format!("role \"{role}\" is a member of role \"{group}\" only in the backup");
                return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                    .with_detail("The policies for that role would no longer apply to the member.")
                    .with_hint(format!(
                        "Grant the membership first, or accept that with --map-role {group}={group}."
                    )));
            }
        }
    }
    Ok(())
}

/// The roles of the backup with those of the same names, unless the user has chosen a replacement.
fn namesakes<'c>(oids: &Renumbering<'c>) -> impl Iterator<Item = (&'c RoleDescriptor, &'c RoleDescriptor)> {
    let roles = oids.source.roles().into_iter().filter(|role| !oids.replacements.contains_key(&role.oid.0));
    roles.filter_map(|role| Some((&**role, &**oids.target.role(&role.name)?)))
}
