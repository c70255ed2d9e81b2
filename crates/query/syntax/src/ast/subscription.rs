//! CREATE and ALTER SUBSCRIPTION.

use super::{Name, ObjectName, Setting};

#[derive(Clone, Debug)]
pub struct CreateSubscription {
    pub name: Name,
    /// A libpq connection string, which may hold a password.
    pub connection: String,
    pub publications: Vec<Name>,
    pub options: Vec<Setting>,
}

#[derive(Clone, Debug)]
pub struct AlterSubscription {
    pub name: Name,
    pub change: SubscriptionChange,
}

#[derive(Clone, Debug)]
pub enum SubscriptionChange {
    Connection(String),
    /// `{SET | ADD | DROP} PUBLICATION name, … [WITH (…)]`
    Publications {
        action: PublicationListAction,
        names: Vec<Name>,
        options: Vec<Setting>,
    },
    /// `REFRESH PUBLICATION [WITH (…)]`
    Refresh(Vec<Setting>),
    /// ENABLE or DISABLE.
    Enabled(bool),
    Set(Vec<Setting>),
    Skip(Vec<Setting>),
    /// The second step of a refresh, with the tables that the publisher has listed. It has no syntax.
    Tables {
        names: Vec<ObjectName>,
        copy_data: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PublicationListAction {
    Set,
    Add,
    Drop,
}
