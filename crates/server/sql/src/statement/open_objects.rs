//! The descriptors of the large objects that a transaction has open.
//!
//! A rollback to a savepoint closes those that were opened since, and moves no position, as in PostgreSQL. The restart of a
//! statement undoes all that it did to them.

use std::collections::BTreeMap;
use std::sync::Arc;

use sqlstate::{SqlError, SqlResult};
use txn::RegisteredSnapshot;
use types::Oid;

const DESCRIPTORS_MAX: usize = 1 << 20;

#[derive(Clone)]
pub struct OpenObject {
    pub oid: Oid,
    pub position: u64,
    pub is_writable: bool,
    /// A read-only descriptor keeps showing the object as it was. `None` shows the transaction's writes.
    pub snapshot: Option<Arc<RegisteredSnapshot>>,
}

/// An object, with the number of objects that were opened before it.
type Slot = Option<(u64, OpenObject)>;

#[derive(Default)]
pub struct OpenObjects {
    /// By descriptor. None below `first_free` is empty.
    slots: Vec<Slot>,
    first_free: usize,
    opened: u64,
    /// The slots that the running statement has changed, as they were before.
    undo: BTreeMap<usize, Slot>,
}

impl OpenObjects {
    /// Returns the lowest free descriptor.
    pub fn open(&mut self, object: OpenObject) -> SqlResult<i32> {
        let number = self.first_free + self.slots[self.first_free..].iter().take_while(|slot| slot.is_some()).count();
        if number == DESCRIPTORS_MAX {
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "too many large objects are open"));
        }
        self.slots.resize(self.slots.len().max(number + 1), None);
        self.set(number, Some((self.opened, object)));
        (self.first_free, self.opened) = (number + 1, self.opened + 1);
        Ok(number as i32)
    }

    pub fn get(&self, descriptor: i64) -> SqlResult<OpenObject> {
        self.find(descriptor).map(|(_, object)| object)
    }

    pub fn seek(&mut self, descriptor: i64, position: u64) -> SqlResult<()> {
        let (age, object) = self.find(descriptor)?;
        self.set(descriptor as usize, Some((age, OpenObject { position, ..object })));
        Ok(())
    }

    pub fn close(&mut self, descriptor: i64) -> SqlResult<()> {
        self.find(descriptor).map(|_| self.set(descriptor as usize, None))
    }

    pub fn close_object(&mut self, oid: Oid) {
        self.close_where(&|(_, object)| object.oid == oid);
    }

    #[inline]
    pub fn close_all(&mut self) {
        if self.opened > 0 {
            *self = OpenObjects::default();
        }
    }

    pub fn mark(&self) -> u64 {
        self.opened
    }

    pub fn rollback_to(&mut self, mark: u64) {
        if mark < self.opened {
            self.close_where(&|(age, _)| *age >= mark);
        }
    }

    #[inline]
    pub fn begin_statement(&mut self) {
        if !self.undo.is_empty() {
            self.undo.clear();
        }
    }

    pub fn restart_statement(&mut self) {
        for (number, slot) in std::mem::take(&mut self.undo) {
            (self.slots[number], self.first_free) = (slot, self.first_free.min(number));
        }
    }

    fn find(&self, descriptor: i64) -> SqlResult<(u64, OpenObject)> {
        usize::try_from(descriptor).ok().and_then(|number| self.slots.get(number)?.clone()).ok_or_else(|| {
            SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("invalid large-object descriptor: {descriptor}"))
        })
    }

    fn set(&mut self, number: usize, slot: Slot) {
        if slot.is_none() {
            self.first_free = self.first_free.min(number);
        }
        let before = std::mem::replace(&mut self.slots[number], slot);
        self.undo.entry(number).or_insert(before);
    }

    fn close_where(&mut self, is_closed: &dyn Fn(&(u64, OpenObject)) -> bool) {
        for number in 0..self.slots.len() {
            if self.slots[number].as_ref().is_some_and(is_closed) {
                self.set(number, None);
            }
        }
    }
}
