//! Evaluating expressions and printing values under a past catalog, without a session.

use catalog::{Catalog, CatalogDefinitions, Deparser, SearchPath};
use types::encoding::Converter;
use types::{Definitions, Environment, EvalContext, Oid, Settings, SqlType};

/// The settings under which values become text.
#[derive(Clone, Default)]
pub struct TextStyle {
    pub settings: Settings,
    pub encoding: Converter,
}

impl TextStyle {
    pub(crate) fn with_context<T>(
        &self,
        catalog: &Catalog,
        database: Oid,
        work: impl FnOnce(&EvalContext<'_>) -> T,
    ) -> T {
        let path = SearchPath::empty(database);
        let (definitions, deparser) = (catalog.definitions(&path), Deparser::new(catalog, &path));
        work(&EvalContext::new(&self.settings, &Names { definitions, deparser, encoding: self.encoding }))
    }
}

struct Names<'a> {
    definitions: CatalogDefinitions<'a>,
    deparser: Deparser<'a>,
    encoding: Converter,
}

impl Environment for Names<'_> {
    fn name_of_oid(&self, kind: SqlType, oid: u32) -> Option<String> {
        self.deparser.registered_name(kind, Oid(oid))
    }

    fn definitions(&self) -> &dyn Definitions {
        &self.definitions
    }

    fn client_encoding(&self) -> Converter {
        self.encoding
    }
}
