//! CREATE and ALTER PUBLICATION.

use super::{Expr, Name, ObjectName, PublicationListAction, Setting};

#[derive(Clone, Debug)]
pub struct CreatePublication {
    pub name: Name,
    pub all_tables: bool,
    pub objects: Vec<PublicationObject>,
    pub options: Vec<Setting>,
}

#[derive(Clone, Debug)]
pub enum PublicationObject {
    Table(PublicationTable),
    /// `TABLES IN SCHEMA name`; `None` is CURRENT_SCHEMA.
    Schema(Option<Name>),
}

/// `TABLE name [(column, …)] [WHERE (condition)]`
#[derive(Clone, Debug)]
pub struct PublicationTable {
    pub name: ObjectName,
    pub only: bool,
    pub columns: Vec<Name>,
    pub filter: Option<Expr>,
}

#[derive(Clone, Debug)]
pub enum PublicationChange {
    Objects(PublicationListAction, Vec<PublicationObject>),
    Options(Vec<Setting>),
}
