//! `ltree`: a path from the root of a tree.

use std::fmt;

use sqlstate::SqlResult;

use super::label::{check_levels, read_label, unexpected};
use crate::modules::scanner::Scanner;

/// Labels with dots between them. The root has none.
#[derive(Debug)]
pub struct Ltree(String);

impl Ltree {
    pub fn parse(text: &str) -> SqlResult<Ltree> {
        check_levels(text.split('.').count(), "ltree labels")?;
        let (mut input, mut has_more) = (Scanner::new(text), !text.is_empty());
        while has_more {
            read_label(&mut input, "ltree")?;
            has_more = input.accept('.');
        }
        if input.rest.is_empty() { Ok(Ltree(text.to_owned())) } else { Err(unexpected(&input, "ltree")) }
    }

    /// The labels must come from other paths.
    pub fn of_labels(labels: &[&str]) -> SqlResult<Ltree> {
        check_levels(labels.len(), "ltree levels")?;
        Ok(Ltree(labels.join(".")))
    }

    pub fn labels(&self) -> Vec<&str> {
        interrupt::advance(self.0.len());
        self.0.split_terminator('.').collect()
    }

    /// A path is its own ancestor.
    pub fn is_ancestor_of(&self, other: &Ltree) -> bool {
        let rest = other.0.strip_prefix(self.0.as_str());
        self.0.is_empty() || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    }

    pub(super) fn text_bytes(&self) -> usize {
        self.0.len()
    }
}

impl fmt::Display for Ltree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
