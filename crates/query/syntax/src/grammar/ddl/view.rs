//! Grammar of views and materialized views.

use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::{SyntaxError, SyntaxResult};

impl Parser<'_> {
    pub(crate) fn create_view(&mut self, or_replace: bool, persistence: Persistence) -> SyntaxResult<Ddl> {
        let recursive = self.take_kw(Kw::Recursive);
        self.expect_kw(Kw::View)?;
        let name = self.object_name()?;
        let columns = self.optional_names()?;
        let options = self.with_options()?;
        self.expect_kw(Kw::As)?;
        let query = self.source_query()?;
        let mut check_option = None;
        if self.take_kw(Kw::With) {
            let is_local = !self.take_kw(Kw::Cascaded) && self.take_kw(Kw::Local);
            self.expect_kws(&[Kw::Check, Kw::Option])?;
            check_option = Some(if is_local { CheckOption::Local } else { CheckOption::Cascaded });
        }
        Ok(Ddl::CreateView(CreateView {
            name,
            or_replace,
            persistence,
            recursive,
            columns,
            options,
            query,
            check_option,
        }))
    }

    pub(crate) fn create_materialized_view(&mut self, persistence: Persistence) -> SyntaxResult<Ddl> {
        match persistence {
            Persistence::Permanent => {}
            Persistence::Temporary => return Err(self.unexpected()),
            Persistence::Unlogged => {
                return Err(SyntaxError::new(sqlstate::FEATURE_NOT_SUPPORTED, "materialized views cannot be unlogged"));
            }
        }
        self.expect_kws(&[Kw::Materialized, Kw::View])?;
        let if_not_exists = self.if_not_exists();
        let name = self.object_name()?;
        let columns = self.optional_names()?;
        let storage = self.table_storage()?;
        self.expect_kw(Kw::As)?;
        let query = self.source_query()?;
        let with_data = self.with_data()?;
        Ok(Ddl::CreateTableAs(CreateTableAs {
            name,
            if_not_exists,
            persistence: Persistence::Permanent,
            materialized: true,
            is_select_into: false,
            columns,
            storage,
            query,
            with_data,
        }))
    }

    pub(crate) fn refresh(&mut self) -> SyntaxResult<Statement> {
        self.expect_kws(&[Kw::Refresh, Kw::Materialized, Kw::View])?;
        let concurrently = self.take_kw(Kw::Concurrently);
        let name = self.object_name()?;
        let with_data = self.with_data()?;
        Ok(Statement::Ddl(Box::new(Ddl::RefreshMaterializedView { name, concurrently, with_data })))
    }
}
