//! The role as which a subscription evaluates the expressions of the table that it writes.

use std::collections::BTreeSet;

use catalog::Table;
use gateway::SessionState;
use planner::plan::Node;
use settings::Identity;
use types::Oid;

use crate::Functions;

/// Restores the current role when dropped.
pub(crate) struct AsOwner<'a> {
    state: &'a SessionState,
    outer: Option<Identity>,
}

impl Drop for AsOwner<'_> {
    fn drop(&mut self) {
        self.state.settings(|settings| settings.replace_definer(self.outer.take()));
    }
}

impl Functions {
    /// The table that the statement names for writing.
    pub fn target(&self) -> Option<&Table> {
        let mut nodes = self.planned.as_ref()?.plan.nodes();
        nodes.find_map(|node| if let Node::Modify(modify) = node { Some(&modify.table) } else { None })
    }

    /// The owner of any partition of the target may have written a call. It therefore runs as an owner whose privileges all
    /// the others have, or else with those of PUBLIC.
    pub fn owner_of_call(&self) -> Oid {
        let (catalog, database) = (&*self.catalog, self.state.database.oid);
        let Some(target) = self.target() else { return catalog::PUBLIC_ROLE };
        let owners: BTreeSet<Oid> = catalog.partition_tree(target).into_iter().map(|table| table.owner).collect();
        let is_common = |role: &Oid| owners.iter().all(|it| catalog.principal(database, *it).has_privileges_of(*role));
        owners.iter().copied().find(is_common).unwrap_or(catalog::PUBLIC_ROLE)
    }

    /// Makes that owner the current role for a built-in function, if [`Functions::calls_as_owner`] is set.
    pub(crate) fn act_as_owner(&self) -> Option<AsOwner<'_>> {
        let oid = self.calls_as_owner.then(|| self.owner_of_call())?;
        let name = self.catalog.role_by_oid(oid).map(|role| role.name.as_str().into()).unwrap_or_default();
        let outer = self.state.settings(|settings| settings.replace_definer(Some(Identity { oid, name })));
        Some(AsOwner { state: &self.state, outer })
    }
}
