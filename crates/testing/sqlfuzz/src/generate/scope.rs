//! The values that an expression may refer to.

use super::schema::Relation;
use super::types::Family;
use crate::sql::{Sql, sql};

/// A column, or an aggregate, window function or grouping expression that can stand in for one.
#[derive(Clone, Debug)]
pub struct Field {
    pub sql: Sql,
    pub family: Family,
    /// Range variable and column name. Only fields that have them keep their meaning inside a subquery.
    pub column: Option<(String, String)>,
}

impl Field {
    pub fn computed(sql: Sql, family: Family) -> Field {
        Field { sql, family, column: None }
    }

    pub fn all_of(alias: &str, columns: &[(String, Family)]) -> Vec<Field> {
        let field = |(name, family): &(String, Family)| Field {
            sql: sql!("{}.{}", alias, name),
            family: *family,
            column: Some((alias.to_owned(), name.clone())),
        };
        columns.iter().map(field).collect()
    }
}

#[derive(Clone, Debug, Default)]
pub struct Scope {
    /// Fields of the current query level.
    pub local: Vec<Field>,
    /// Columns of enclosing levels.
    pub outer: Vec<Field>,
    pub ctes: Vec<Relation>,
}

impl Scope {
    pub fn with_local(&self, local: Vec<Field>) -> Scope {
        Scope { local, outer: self.outer.clone(), ctes: self.ctes.clone() }
    }

    /// The scope in which a subquery of this level starts.
    pub fn nested(&self) -> Scope {
        let outer = self.outer.iter().chain(&self.local).filter(|field| field.column.is_some()).cloned().collect();
        Scope { local: Vec::new(), outer, ctes: self.ctes.clone() }
    }

    /// The scope of an aggregate's arguments. An aggregate of outer columns alone would belong to the outer level.
    pub fn without_outer(&self) -> Scope {
        Scope { outer: Vec::new(), ..self.clone() }
    }
}
