//! The definitions that a thread has used last.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use sqlstate::SqlResult;

const ENTRIES_MAX: usize = 16;

pub struct Cache<K, V>(RefCell<VecDeque<(K, Rc<V>)>>);

impl<K: Clone + PartialEq, V> Cache<K, V> {
    pub const fn new() -> Self {
        Cache(RefCell::new(VecDeque::new()))
    }

    pub fn get_or_build(&self, key: &K, build: impl FnOnce() -> SqlResult<V>) -> SqlResult<Rc<V>> {
        if let Some((_, value)) = self.0.borrow().iter().find(|(known, _)| known == key) {
            return Ok(value.clone());
        }
        let value = Rc::new(build()?);
        let mut entries = self.0.borrow_mut();
        entries.truncate(ENTRIES_MAX - 1);
        entries.push_front((key.clone(), value.clone()));
        Ok(value)
    }
}
