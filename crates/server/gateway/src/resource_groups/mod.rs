//! The resource groups of a node.
//!
//! Their definitions are stored and distributed with the cluster settings. Each node enforces the limits by itself.
//!
//! There are two priorities and no shares, and the kernel enforces them: in one runtime a point read would still wait
//! for the running task. Linux compares priorities only within a control group or an autogroup, so low-priority work
//! can still delay other programs. A relayed read loses its priority.

mod limits;
mod slots;

use std::collections::BTreeMap;
use std::sync::Arc;

use env::sync::{Mutex, RwLock};
use env::{Budget, TaskPriority};
use monitor::proto::GroupUsage;
use sqlstate::{Notice, SqlError};

pub use self::limits::GroupLimits;
pub use self::slots::Slot;
use self::slots::Slots;

/// The setting that names the group of a session.
pub const MEMBERSHIP: &str = "cairn.resource_group";

/// Precedes a group's name among the stored settings. No parameter begins with it.
pub const STORED_PREFIX: &str = "resource_group.";

#[derive(Default)]
pub struct ResourceGroups(RwLock<BTreeMap<String, Arc<ResourceGroup>>>);

pub struct ResourceGroup {
    limits: Mutex<GroupLimits>,
    pub slots: Arc<Slots>,
    /// The parent of the budgets of its statements.
    pub memory: Budget,
}

impl ResourceGroups {
    pub fn get(&self, name: &str) -> Option<Arc<ResourceGroup>> {
        self.0.read().get(name).cloned()
    }

    /// Follows the stored settings. A changed group keeps its transactions, and a dropped one admits its whole queue.
    pub fn apply(&self, stored: &[(String, String)], node_memory: &Budget) {
        let mut groups = self.0.write();
        let mut dropped = std::mem::take(&mut *groups);
        for (name, text) in stored {
            let Some(name) = name.strip_prefix(STORED_PREFIX) else { continue };
            let Some(limits) = GroupLimits::from_stored(text) else {
                tracing::warn!(group = name, "ignored a resource group whose definition cannot be read");
                continue;
            };
            let group = dropped.remove(name).unwrap_or_else(|| Arc::new(ResourceGroup::new(node_memory)));
            group.set_limits(limits);
            groups.insert(name.to_owned(), group);
        }
        dropped.values().for_each(|group| group.set_limits(GroupLimits::default()));
    }

    /// The priority and the budget of a statement, or of its part on this node, that may hold up to `bytes`.
    pub fn resources(&self, name: Option<&str>, node_memory: &Budget, bytes: usize) -> (TaskPriority, Budget) {
        match name.and_then(|name| self.get(name)) {
            Some(group) => (group.priority(), group.memory.child(bytes.min(group.memory.limit_bytes()))),
            None => (TaskPriority::Normal, node_memory.child(bytes)),
        }
    }

    pub fn usage(&self) -> Vec<GroupUsage> {
        self.0.read().iter().map(|(name, group)| group.usage(name)).collect()
    }

    /// The warning for a value of [`MEMBERSHIP`] that names no group.
    pub fn warning_for(&self, name: &str) -> Option<Notice> {
        (!name.is_empty() && self.get(name).is_none()).then(|| Notice {
            severity: "WARNING",
            error: no_such_group(name)
                .with_hint("Its members have no limits until cairn.set_resource_group creates it."),
        })
    }
}

impl ResourceGroup {
    fn new(node_memory: &Budget) -> ResourceGroup {
        ResourceGroup { limits: Mutex::default(), slots: Arc::default(), memory: node_memory.group() }
    }

    pub fn priority(&self) -> TaskPriority {
        self.limits.lock().priority
    }

    fn set_limits(&self, limits: GroupLimits) {
        *self.limits.lock() = limits;
        self.memory.set_limit(limits.memory_bytes.unwrap_or(usize::MAX));
        self.slots.set_limit(limits.concurrency);
    }

    fn usage(&self, name: &str) -> GroupUsage {
        let limits = *self.limits.lock();
        GroupUsage {
            name: name.to_owned(),
            priority: limits.priority.name().to_owned(),
            concurrency: limits.concurrency.map(|count| count as u64),
            memory_bytes_max: limits.memory_bytes.map(|bytes| bytes as u64),
            memory_bytes: self.memory.used_bytes() as u64,
            ..self.slots.usage()
        }
    }
}

pub fn no_such_group(name: &str) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("resource group \"{name}\" does not exist"))
}

#[cfg(test)]
mod tests {
    use env::BudgetScope;

    use super::*;

    #[test]
    fn statements_share_the_memory_of_their_group_across_a_change() {
        let (groups, node) = (ResourceGroups::default(), Budget::new(1 << 30));
        let define = |text: &str| groups.apply(&[(format!("{STORED_PREFIX}g"), text.to_owned())], &node);
        let resources = |name: &str| groups.resources(Some(name), &node, 1 << 20);
        define("priority=low memory=100kB");
        assert_eq!((resources("g").0, resources("").0), (TaskPriority::Low, TaskPriority::Normal));
        let (mut first, mut second) = (resources("g").1.reservation(), resources("g").1.reservation());
        first.grow(60 << 10).unwrap();
        assert_eq!(second.grow(60 << 10).unwrap_err().scope, BudgetScope::ResourceGroup);
        define("priority=low memory=120kB");
        second.grow(60 << 10).unwrap();
        assert_eq!((groups.usage()[0].memory_bytes, node.used_bytes()), (120 << 10, 120 << 10));
    }
}
