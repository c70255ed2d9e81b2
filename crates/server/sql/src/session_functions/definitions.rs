//! Looks types and functions up at run time, in the statement's catalog and search path.

use std::sync::Arc;

use catalog::CatalogDefinitions;
use expr::casts::CastEntry;
use expr::{Definitions, Function, FunctionId, Oid, Operator, UserType};

use super::Functions;

impl Functions {
    fn scoped(&self) -> CatalogDefinitions<'_> {
        self.catalog.definitions(self.path())
    }
}

impl Definitions for Functions {
    fn user_type(&self, oid: Oid) -> Option<Arc<UserType>> {
        self.scoped().user_type(oid)
    }

    fn type_name(&self, oid: Oid) -> Option<String> {
        self.scoped().type_name(oid)
    }

    fn functions(&self, schema: Option<&str>, name: &str) -> Vec<Function> {
        self.scoped().functions(schema, name)
    }

    fn function(&self, id: FunctionId) -> Option<Function> {
        self.scoped().function(id)
    }

    fn operators(&self, schema: Option<&str>, name: &str) -> Vec<Operator> {
        self.scoped().operators(schema, name)
    }

    fn cast(&self, from: Oid, to: Oid) -> Option<CastEntry> {
        self.scoped().cast(from, to)
    }
}
