//! The root of a syntax tree.

use super::{Ddl, Delete, Explain, Insert, Merge, PreparableStatement, Query, SourceExpr, Update, Utility};

#[derive(Clone, Debug)]
pub enum Statement {
    Query(Box<Query>),
    Insert(Box<Insert>),
    Update(Box<Update>),
    Delete(Box<Delete>),
    Merge(Box<Merge>),
    Explain(Box<Explain>),
    Ddl(Box<Ddl>),
    Utility(Box<Utility>),
    /// A PostgreSQL statement that is recognised but not supported. Running it fails with 0A000.
    NotSupported {
        what: String,
    },
}

impl Statement {
    /// `None` unless it is a query or changes rows.
    pub fn into_preparable(self) -> Option<PreparableStatement> {
        match self {
            Statement::Query(query) => Some(PreparableStatement::Query(query)),
            Statement::Insert(insert) => Some(PreparableStatement::Insert(insert)),
            Statement::Update(update) => Some(PreparableStatement::Update(update)),
            Statement::Delete(delete) => Some(PreparableStatement::Delete(delete)),
            Statement::Merge(merge) => Some(PreparableStatement::Merge(merge)),
            _ => None,
        }
    }

    /// `AS OF SYSTEM TIME …`
    pub fn system_time(&self) -> Option<&SourceExpr> {
        match self {
            Statement::Query(query) => query.body.system_time(),
            _ => None,
        }
    }
}

impl From<PreparableStatement> for Statement {
    fn from(statement: PreparableStatement) -> Statement {
        match statement {
            PreparableStatement::Query(query) => Statement::Query(query),
            PreparableStatement::Insert(insert) => Statement::Insert(insert),
            PreparableStatement::Update(update) => Statement::Update(update),
            PreparableStatement::Delete(delete) => Statement::Delete(delete),
            PreparableStatement::Merge(merge) => Statement::Merge(merge),
        }
    }
}
