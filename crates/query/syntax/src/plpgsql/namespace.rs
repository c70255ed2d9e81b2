//! The names of variables and labels that are visible at each point of a function.

use super::ast::VariableId;

/// A point in a function: the most recent declaration that is visible there. A label is identified by the scope
/// that it opens.
pub type ScopeId = usize;

/// All declarations of a function. Each links to the previous visible one, so a scope is a linked list.
#[derive(Clone, Debug, Default)]
pub struct Namespace {
    entries: Vec<Entry>,
}

#[derive(Clone, Debug)]
struct Entry {
    previous: Option<ScopeId>,
    /// Empty for a block or loop without a label.
    name: String,
    item: Item,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Item {
    Block,
    Loop,
    Variable(VariableId),
}

impl Namespace {
    pub(super) fn add(&mut self, previous: Option<ScopeId>, name: &str, item: Item) -> ScopeId {
        self.entries.push(Entry { previous, name: name.to_owned(), item });
        self.entries.len() - 1
    }

    /// The visible entries, innermost first.
    fn visible(&self, scope: ScopeId) -> impl Iterator<Item = (ScopeId, &Entry)> {
        std::iter::successors(Some(scope), |&id| self.entries[id].previous).map(|id| (id, &self.entries[id]))
    }

    /// Finds the variable that a dotted name starts with, and the number of parts that name it: 1 for `v` and
    /// `v.field`, 2 for `label.v` and `label.v.field`. A field can follow only if `has_fields` holds.
    pub fn variable(
        &self,
        scope: ScopeId,
        parts: &[&str],
        has_fields: impl Fn(VariableId) -> bool,
    ) -> Option<(VariableId, usize)> {
        let fits = |id, used| parts.len() == used || has_fields(id);
        // The variable of the current block whose name is the second part.
        let mut qualified = None;
        for (_, entry) in self.visible(scope) {
            match entry.item {
                Item::Variable(id) if entry.name == parts[0] && fits(id, 1) => return Some((id, 1)),
                Item::Variable(id) if parts.get(1) == Some(&&*entry.name) && fits(id, 2) => {
                    qualified.get_or_insert(id);
                }
                Item::Variable(_) => {}
                Item::Block | Item::Loop => match qualified.take() {
                    Some(id) if entry.name == parts[0] => return Some((id, 2)),
                    _ => {}
                },
            }
        }
        None
    }

    pub(super) fn is_declared_in_block(&self, scope: ScopeId, name: &str) -> bool {
        let mut block = self.visible(scope).take_while(|(_, entry)| matches!(entry.item, Item::Variable(_)));
        block.any(|(_, entry)| entry.name == name)
    }

    pub(super) fn label(&self, scope: ScopeId, name: &str) -> Option<(ScopeId, Item)> {
        let found =
            self.visible(scope).find(|(_, entry)| entry.name == name && !matches!(entry.item, Item::Variable(_)));
        found.map(|(id, entry)| (id, entry.item))
    }

    pub(super) fn innermost_loop(&self, scope: ScopeId) -> Option<ScopeId> {
        self.visible(scope).find(|(_, entry)| entry.item == Item::Loop).map(|(id, _)| id)
    }
}
