//! Looks types up at run time, in the statement's catalog and search path.

use std::sync::Arc;

use catalog::CatalogDefinitions;
use types::{Definitions, Oid, SqlType, UserType};

use crate::Functions;

impl Functions {
    fn scoped(&self) -> CatalogDefinitions<'_> {
        self.catalog.definitions(self.path())
    }
}

impl Definitions for Functions {
    fn user_type(&self, oid: Oid) -> Option<Arc<UserType>> {
        self.scoped().user_type(oid)
    }

    fn erase_domain(&self, ty: SqlType) -> SqlType {
        if ty.element().unwrap_or(ty).is_domain() { self.scoped().erase_domain(ty) } else { ty }
    }

    fn text_search(&self, oid: Oid) -> Option<Arc<types::text_search::Definition>> {
        self.scoped().text_search(oid)
    }

    fn text_search_rules(&self) -> types::text_search::Rules {
        self.scoped().text_search_rules()
    }

    fn type_name(&self, oid: Oid) -> Option<String> {
        self.scoped().type_name(self.local(oid)?)
    }
}
