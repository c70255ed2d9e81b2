//! User-defined types.

pub mod composite;
pub mod domain;
pub mod enumeration;
pub mod range;
pub mod shell;

use std::collections::BTreeSet;

use catalog::{Catalog, ColumnId, ObjectId, Table, TypeDefinition, TypeDescriptor};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::ObjectName;
use types::UserTypeKind;

use crate::Editor;
use crate::editor::creation;

/// A new type with a free name, owned by the current role.
async fn new_type(
    editor: &mut Editor<'_>,
    name: &ObjectName,
    kind: UserTypeKind,
    definition: TypeDefinition,
) -> SqlResult<TypeDescriptor> {
    let schema = creation::schema(editor, name).await?;
    if definition != TypeDefinition::Shell {
        shell::give_way(editor, schema, name.name.as_str())?;
    }
    editor.lookup().check_type_free(schema, name.name.as_str())?;
    let oid = types::user_type(kind, editor.cx.new_oid().await?).oid;
    Ok(TypeDescriptor {
        owner: editor.cx.user,
        ..TypeDescriptor::new(oid, editor.database(), schema, name.name.as_str(), definition)
    })
}

/// A column of a table or materialized view whose values contain values of some type.
struct StoredUse {
    table: Table,
    column: ColumnId,
    /// The type is that of an array element, a field or a range bound, and not the column's own or a domain over it.
    is_nested: bool,
}

/// The stored columns that use a type, at any depth.
fn stored_uses(catalog: &Catalog, ty: ObjectId) -> Vec<StoredUse> {
    let (mut uses, mut pending, mut seen) = (Vec::new(), vec![(ty, false)], BTreeSet::new());
    while let Some((ty, is_nested)) = pending.pop() {
        for edge in
            catalog.dependents(ty).into_iter().filter(|edge| edge.referenced == ty && seen.insert(edge.dependent))
        {
            match edge.dependent {
                ObjectId::Type(oid) => {
                    let is_plain_domain =
                        catalog.user_type(oid).and_then(|it| it.domain()).is_some_and(|it| it.base.element().is_none());
                    pending.push((edge.dependent, is_nested || !is_plain_domain));
                }
                ObjectId::Column { table, .. } | ObjectId::Relation(table) => {
                    let Some(table) = catalog.table(table) else { continue };
                    let columns = table
                        .visible_columns()
                        .filter(|column| ObjectId::of_type(column.declared_type().oid) == Some(ty));
                    for column in columns {
                        pending.push((ObjectId::Relation(table.oid), true));
                        if table.stores_rows() {
                            let is_nested = is_nested || column.declared_type().element().is_some();
                            uses.push(StoredUse { table: table.clone(), column: column.id, is_nested });
                        }
                    }
                }
                _ => {}
            }
        }
    }
    uses
}

impl StoredUse {
    /// The error for a change of a type that would need the values in this column to be rewritten or checked.
    fn prevents(&self, change: &str) -> SqlError {
        let column = self.table.column(self.column).map_or("", |column| &column.name);
        SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!("cannot alter {change} because column \"{}.{column}\" uses it", self.table.name),
        )
    }
}
