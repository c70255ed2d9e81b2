//! The modes of a transaction: isolation level, access mode, and AS OF SYSTEM TIME.

use keyspace::{Isolation, Timestamp};
use sqlstate::SqlResult;
use syntax::ast::{IsolationLevel, TransactionMode};

use crate::{Active, Value};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Modes {
    pub isolation: IsolationLevel,
    pub read_only: bool,
    pub deferrable: bool,
    /// AS OF SYSTEM TIME: the timestamp at which it reads. Such a transaction is read-only.
    pub system_time: Option<Timestamp>,
}

impl Modes {
    /// `transaction_isolation` and its relatives. `None`: another setting.
    pub fn setting(&self, name: &str) -> Option<&'static str> {
        let flag = |on: bool| if on { "on" } else { "off" };
        match name.to_ascii_lowercase().as_str() {
            "transaction_isolation" => Some(self.isolation.sql()),
            "transaction_read_only" => Some(flag(self.read_only)),
            "transaction_deferrable" => Some(flag(self.deferrable)),
            _ => None,
        }
    }

    /// `SET transaction_isolation` and its relatives mean SET TRANSACTION.
    pub fn assigned_by(name: &str, text: &str) -> SqlResult<Option<TransactionMode>> {
        let Some(definition) = crate::find(name).map(|id| id.definition()) else { return Ok(None) };
        let value = || Value::parse(definition, text);
        Ok(Some(match definition.name {
            "transaction_isolation" => TransactionMode::Isolation(crate::isolation(&value()?.setting())),
            "transaction_read_only" => TransactionMode::ReadOnly(value()? == Value::Bool(true)),
            "transaction_deferrable" => TransactionMode::Deferrable(value()? == Value::Bool(true)),
            _ => return Ok(None),
        }))
    }

    pub fn of(defaults: &Active) -> Modes {
        Modes {
            isolation: defaults.default_isolation,
            read_only: defaults.default_read_only,
            deferrable: defaults.default_deferrable,
            system_time: None,
        }
    }

    pub fn apply(&mut self, modes: &[TransactionMode]) {
        for mode in modes {
            match mode {
                TransactionMode::Isolation(level) => self.isolation = *level,
                TransactionMode::ReadOnly(read_only) => self.read_only = *read_only,
                TransactionMode::Deferrable(deferrable) => self.deferrable = *deferrable,
            }
        }
    }

    /// READ UNCOMMITTED is READ COMMITTED, as in PostgreSQL.
    pub fn level(&self) -> Isolation {
        match self.isolation {
            IsolationLevel::ReadUncommitted | IsolationLevel::ReadCommitted => Isolation::ReadCommitted,
            IsolationLevel::RepeatableRead => Isolation::RepeatableRead,
            IsolationLevel::Serializable => Isolation::Serializable,
        }
    }
}
