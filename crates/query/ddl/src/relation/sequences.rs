//! The definition of a sequence, for CREATE SEQUENCE and for serial and identity columns.

use bytes::Bytes;
use catalog::{Persistence, SequenceDescriptor, Table, TableDescriptor};
use catalog_store::rows;
use catalog_store::sequence::value_key;
use keyspace::TableId;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{Name, ObjectName, SequenceOption};
use txn::{Isolation, SequenceState, Transaction, TxnOptions};
use types::SqlType;

use crate::Editor;

/// Saves a sequence. A new one gets the three columns that it has in PostgreSQL.
pub fn save(editor: &mut Editor<'_>, mut relation: TableDescriptor) -> Table {
    if relation.columns.is_empty() {
        for (name, ty) in [("last_value", SqlType::INT8), ("log_cnt", SqlType::INT8), ("is_called", SqlType::BOOL)] {
            relation.add_column(name, ty).not_null = true;
        }
    }
    editor.save_table(relation)
}

/// Gives a new sequence its storage and, if it has a RESTART option, its first value.
pub async fn allocate(editor: &mut Editor<'_>, spec: SequenceSpec) -> SqlResult<SequenceDescriptor> {
    let restart = spec.restart.flatten();
    let descriptor = spec.into_descriptor(editor.cx.ids.storage().await?);
    if let Some(at) = restart {
        check_in_range(&descriptor, at, "RESTART")?;
        Box::pin(write_ahead(editor, descriptor.storage, SequenceState { last_value: at, is_called: false })).await?;
    }
    Ok(descriptor)
}

/// Stores the state of a sequence under a new storage id before the statement's transaction commits.
///
/// `nextval` runs outside that transaction, so it would not see a buffered state, and the commit would overwrite its
/// allocations. A marker lets garbage collection clear the state if the transaction aborts ([`txn::AheadRows`]).
pub async fn write_ahead(editor: &mut Editor<'_>, storage: TableId, state: SequenceState) -> SqlResult<()> {
    let ahead = rows::ahead_rows(storage, None);
    let txn = begin(editor).await?;
    txn.writes().put(ahead.note.0, Some(ahead.note.1), false)?;
    txn.writes().put(value_key(storage), Some(state.encode()), false)?;
    txn.commit().await?;
    editor.catalog_writes.write_row(ahead.claim, Bytes::new());
    Ok(())
}

/// A transaction that is independent of the statement's.
pub async fn begin(editor: &Editor<'_>) -> SqlResult<Transaction> {
    let options = TxnOptions { isolation: Isolation::ReadCommitted, ..TxnOptions::default() };
    Ok(editor.cx.used.cache().client().begin(options).await?)
}

pub fn check_in_range(descriptor: &SequenceDescriptor, value: i64, what: &str) -> SqlResult<()> {
    if value < descriptor.min {
        let message = format!("{what} value ({value}) cannot be less than MINVALUE ({})", descriptor.min);
        return Err(SqlError::invalid_parameter(message));
    }
    if value > descriptor.max {
        let message = format!("{what} value ({value}) cannot be greater than MAXVALUE ({})", descriptor.max);
        return Err(SqlError::invalid_parameter(message));
    }
    Ok(())
}

/// The effect of LOGGED or UNLOGGED among the options.
pub fn persistence(options: &[SequenceOption]) -> Option<Persistence> {
    options.iter().find_map(|option| match option {
        SequenceOption::Logged(true) => Some(Persistence::Permanent),
        SequenceOption::Logged(false) => Some(Persistence::Unlogged),
        _ => None,
    })
}

/// The options of a sequence before the defaults are filled in.
pub struct SequenceSpec {
    ty: SqlType,
    increment: i64,
    min: Option<i64>,
    max: Option<i64>,
    start: Option<i64>,
    cache: i64,
    cycle: bool,
    /// `Some(None)` is RESTART without a value.
    pub restart: Option<Option<i64>>,
    owner: Option<Owner>,
}

impl SequenceSpec {
    pub fn new(ty: SqlType) -> SequenceSpec {
        let (min, max, start) = (None, None, None);
        SequenceSpec { ty, increment: 1, min, max, start, cache: 1, cycle: false, restart: None, owner: None }
    }

    pub fn of(descriptor: &SequenceDescriptor) -> SequenceSpec {
        SequenceSpec {
            ty: descriptor.ty,
            increment: descriptor.increment,
            min: Some(descriptor.min),
            max: Some(descriptor.max),
            start: Some(descriptor.start),
            cache: descriptor.cache,
            cycle: descriptor.cycle,
            restart: None,
            owner: None,
        }
    }

    pub fn with(mut self, editor: &Editor<'_>, options: &[SequenceOption]) -> SqlResult<SequenceSpec> {
        let invalid = |message: String| SqlError::invalid_parameter(message);
        let mut seen: Vec<std::mem::Discriminant<SequenceOption>> = Vec::new();
        for option in options {
            let kind = std::mem::discriminant(option);
            if seen.contains(&kind) {
                return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "conflicting or redundant options"));
            }
            seen.push(kind);
            match option {
                SequenceOption::As(ty) => self.retype(editor.binder().bind_type(ty)?)?,
                SequenceOption::Increment(0) => return Err(invalid("INCREMENT must not be zero".into())),
                SequenceOption::Increment(by) => self.increment = *by,
                SequenceOption::MinValue(min) => self.min = *min,
                SequenceOption::MaxValue(max) => self.max = *max,
                SequenceOption::Start(start) => self.start = Some(*start),
                SequenceOption::Restart(at) => self.restart = Some(*at),
                SequenceOption::Cache(count) if *count < 1 => {
                    return Err(invalid(format!("CACHE ({count}) must be greater than zero")));
                }
                SequenceOption::Cache(count) => self.cache = *count,
                SequenceOption::Cycle(cycle) => self.cycle = *cycle,
                SequenceOption::OwnedBy(owner) => self.owner = Some(owner.clone()),
                SequenceOption::SequenceName(_) | SequenceOption::Logged(_) => {}
            }
        }
        self.check()?;
        Ok(self)
    }

    /// Bounds that were the old type's follow the new one.
    pub fn retype(&mut self, ty: SqlType) -> SqlResult<()> {
        if !matches!(ty, SqlType::INT2 | SqlType::INT4 | SqlType::INT8) {
            return Err(SqlError::invalid_parameter("sequence type must be smallint, integer, or bigint"));
        }
        let (low, high) = bounds(self.ty);
        self.min = self.min.map(|min| if min == low { bounds(ty).0 } else { min });
        self.max = self.max.map(|max| if max == high { bounds(ty).1 } else { max });
        self.ty = ty;
        Ok(())
    }

    fn min(&self) -> i64 {
        self.min.unwrap_or(if self.increment > 0 { 1 } else { bounds(self.ty).0 })
    }

    fn max(&self) -> i64 {
        self.max.unwrap_or(if self.increment > 0 { bounds(self.ty).1 } else { -1 })
    }

    pub fn start(&self) -> i64 {
        self.start.unwrap_or(if self.increment > 0 { self.min() } else { self.max() })
    }

    fn check(&self) -> SqlResult<()> {
        let (low, high) = bounds(self.ty);
        let (min, max, start) = (self.min(), self.max(), self.start());
        let ty = types::format_type(self.ty.oid, None);
        let invalid = |message: String| Err(SqlError::invalid_parameter(message));
        if max > high || max < low {
            return invalid(format!("MAXVALUE ({max}) is out of range for sequence data type {ty}"));
        }
        if min < low || min > high {
            return invalid(format!("MINVALUE ({min}) is out of range for sequence data type {ty}"));
        }
        if min >= max {
            return invalid(format!("MINVALUE ({min}) must be less than MAXVALUE ({max})"));
        }
        if start < min {
            return invalid(format!("START value ({start}) cannot be less than MINVALUE ({min})"));
        }
        if start > max {
            return invalid(format!("START value ({start}) cannot be greater than MAXVALUE ({max})"));
        }
        Ok(())
    }

    pub fn take_owner(&mut self) -> Option<Owner> {
        self.owner.take()
    }

    pub fn into_descriptor(self, storage: TableId) -> SequenceDescriptor {
        SequenceDescriptor {
            storage,
            ty: self.ty,
            start: self.start(),
            increment: self.increment,
            min: self.min(),
            max: self.max(),
            cache: self.cache,
            cycle: self.cycle,
            owned_by: None,
        }
    }
}

fn bounds(ty: SqlType) -> (i64, i64) {
    match ty {
        SqlType::INT2 => (i16::MIN.into(), i16::MAX.into()),
        SqlType::INT4 => (i32::MIN.into(), i32::MAX.into()),
        _ => (i64::MIN, i64::MAX),
    }
}

/// `OWNED BY table.column`; `None` is `OWNED BY NONE`.
pub type Owner = Option<(ObjectName, Name)>;
