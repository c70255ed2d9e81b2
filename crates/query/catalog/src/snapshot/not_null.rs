//! Not-null constraints as PostgreSQL 18 lists them.
//!
//! Most are stored only as a flag of their column or domain. The name and the OID of such an *implied* constraint are derived,
//! so tables need no conversion, and sessions of both server versions can share them.

use std::collections::BTreeSet;

use types::{OBJECT_OID_MAX, Oid, UserTypeId, UserTypeKind};

use super::Catalog;
use crate::descriptor::{CheckDescriptor, ColumnDescriptor, ObjectId, TableDescriptor, TypeDescriptor};
use crate::generated_name;

const LABEL: &str = "not_null";

/// Implied constraints have the OIDs between those of stored objects and those of user types.
const FIRST_OID: u64 = 400_000_000;
/// Each object has a number for itself, and one for each column that it can have.
const NUMBERS_PER_OBJECT: u64 = 1601;
/// The numbers wrap around after 374,000 objects. The remainder shifts each round far from the columns of the previous ones.
const OID_COUNT: u64 = 374_000 * NUMBERS_PER_OBJECT + 989;

/// The not-null constraint of a column.
pub struct NotNull<'a> {
    pub oid: Oid,
    pub name: String,
    pub column: &'a ColumnDescriptor,
    /// `None` if the constraint is implied.
    pub stored: Option<&'a CheckDescriptor>,
    /// The number of parents that pass it on.
    pub parents: usize,
}

impl NotNull<'_> {
    /// True if an implied constraint may have this name without inheriting it from a stored one.
    pub fn may_be_generated(name: &str) -> bool {
        name.contains(LABEL)
    }
}

impl TableDescriptor {
    pub fn stored_not_null(&self, column: &ColumnDescriptor) -> Option<&CheckDescriptor> {
        self.checks.iter().find(|check| check.not_null_column() == Some(column.id))
    }

    /// The OID of the column's constraint, if that is implied.
    pub fn implied_not_null(&self, column: &ColumnDescriptor) -> Option<Oid> {
        let is_implied = self.is_table() && column.not_null && self.stored_not_null(column).is_none();
        is_implied.then(|| derived_oid(self.oid, column.attnum))
    }
}

impl TypeDescriptor {
    /// The OID and the name of the constraint of a NOT NULL domain.
    pub fn implied_not_null(&self) -> Option<(Oid, String)> {
        let checks = &self.domain().filter(|domain| domain.not_null)?.checks;
        let name = generated_name::choose(&self.name, None, LABEL, |name| checks.iter().any(|it| it.name == name));
        Some((derived_oid(UserTypeId::of(self.oid)?.object, 0), name))
    }
}

impl Catalog {
    /// The stored and the implied constraints of a table, in the order of their columns.
    pub fn not_null_constraints<'a>(&self, table: &'a TableDescriptor) -> Vec<NotNull<'a>> {
        let mut taken: BTreeSet<String> = table.constraints().map(|(_, name)| name.to_owned()).collect();
        let mut found = Vec::new();
        for column in table.visible_columns() {
            let stored = table.stored_not_null(column);
            let Some(oid) = stored.map(|check| check.oid).or_else(|| table.implied_not_null(column)) else { continue };
            let name = match stored {
                Some(check) => check.name.clone(),
                None => {
                    self.inherited_name(table, &column.name).filter(|name| !taken.contains(name)).unwrap_or_else(|| {
                        generated_name::choose(&table.name, Some(&column.name), LABEL, |name| taken.contains(name))
                    })
                }
            };
            taken.insert(name.clone());
            let parents = self.parents_with_not_null(table, &column.name).len();
            found.push(NotNull { oid, name, column, stored, parents });
        }
        found
    }

    /// The column or the domain in `database` whose implied constraint has this OID.
    pub fn implied_not_null(&self, database: Oid, oid: Oid) -> Option<ObjectId> {
        let first = u64::from(oid.0).checked_sub(FIRST_OID).filter(|number| *number < OID_COUNT)?;
        let mut numbers = (first..u64::from(OBJECT_OID_MAX.0) * NUMBERS_PER_OBJECT).step_by(OID_COUNT as usize);
        numbers.find_map(|number| {
            let (object, attnum) = (Oid((number / NUMBERS_PER_OBJECT) as u32), (number % NUMBERS_PER_OBJECT) as i16);
            let found = if attnum == 0 {
                let ty = self.user_type(types::user_type(UserTypeKind::Domain, object).oid)?;
                ty.implied_not_null().map(|_| ObjectId::Type(ty.oid))
            } else {
                let table = self.table(object)?;
                let column = table.visible_columns().find(|column| column.attnum == attnum)?;
                table.implied_not_null(column).map(|_| ObjectId::Column { table: object, column: column.id })
            };
            found.filter(|found| self.database_of(*found) == Some(database))
        })
    }

    /// The parents that pass on a not-null constraint of the column, each with its descriptor if it is stored.
    fn parents_with_not_null(
        &self,
        table: &TableDescriptor,
        column: &str,
    ) -> Vec<(&TableDescriptor, Option<&CheckDescriptor>)> {
        let passed_on = table.parents().filter_map(|oid| {
            let parent: &TableDescriptor = self.table(oid)?;
            let column = parent.column_named(column)?;
            let stored = parent.stored_not_null(column);
            stored.map_or(column.not_null, |check| !check.no_inherit).then_some((parent, stored))
        });
        passed_on.collect()
    }

    /// The name of the constraint in the nearest ancestor that stores one, or else in the topmost that implies one.
    fn inherited_name(&self, table: &TableDescriptor, column: &str) -> Option<String> {
        let (mut ancestor, mut stored) = *self.parents_with_not_null(table, column).first()?;
        while stored.is_none()
            && let Some(above) = self.parents_with_not_null(ancestor, column).first().copied()
        {
            (ancestor, stored) = above;
        }
        Some(stored.map_or_else(|| generated_name::make(&ancestor.name, Some(column), LABEL), |it| it.name.clone()))
    }
}

fn derived_oid(object: Oid, attnum: i16) -> Oid {
    let number = u64::from(object.0) * NUMBERS_PER_OBJECT + u64::from(attnum.unsigned_abs());
    Oid((FIRST_OID + number % OID_COUNT) as u32)
}

#[cfg(test)]
mod tests {
    use types::SqlType;

    use super::*;
    use crate::testing;

    #[test]
    fn an_implied_constraint_is_found_by_its_oid_after_the_numbers_have_wrapped_around() {
        const DATABASE: Oid = Oid(16_384);
        for oid in [Oid(16_400), Oid(390_400), Oid(300_000_000)] {
            let mut table = testing::table(oid, Oid(2200), "t", &[("a", SqlType::INT4), ("b", SqlType::INT4)]);
            table.columns[1].not_null = true;
            let (implied, column) = (table.implied_not_null(&table.columns[1]).unwrap(), table.columns[1].id);
            let catalog = testing::catalog(DATABASE, &[(Oid(2200), "public")], vec![table]);
            assert_eq!(catalog.implied_not_null(DATABASE, implied), Some(ObjectId::Column { table: oid, column }));
            assert_eq!(catalog.implied_not_null(DATABASE, Oid(implied.0 - 1)), None);
            assert_eq!(catalog.implied_not_null(Oid(16_385), implied), None);
        }
    }
}
