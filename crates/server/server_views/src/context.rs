//! The inputs of the views of the server's state.

use std::ops::Deref;

use catalog::Principal;
use gateway::providers::Views;
use system_views::VirtualContext;
use table_statistics::UncommittedStatistics;

/// The inputs of the catalog's views, with the node's providers and the session that reads.
pub struct ViewContext<'a> {
    pub base: VirtualContext<'a>,
    pub views: &'a Views,
    /// `Session::id`.
    pub session: u32,
    pub own_statistics: Option<&'a UncommittedStatistics>,
}

impl ViewContext<'_> {
    /// The role that reads the view.
    pub fn reader(&self) -> Principal<'_> {
        self.catalog.principal(self.path.database, self.user)
    }
}

impl<'a> Deref for ViewContext<'a> {
    type Target = VirtualContext<'a>;

    fn deref(&self) -> &VirtualContext<'a> {
        &self.base
    }
}
