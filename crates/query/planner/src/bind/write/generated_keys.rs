//! Makes the keys that an INSERT generates name the bucket of their row, so that their index entries are stored with it
//! (docs/internals/decisions/0153-tenants.md). Any other key is stored correctly too.

use catalog::{Catalog, ColumnId, IndexDescriptor, StoredExpr, TableDescriptor};
use functions::Expr;
use types::{Datum, FunctionId, Oid, SqlType};

use crate::plan::expression::{boolean, constant, is_volatile};

/// Its parameters are a random UUID, the home and the count of buckets.
const UUID_IN_BUCKET: FunctionId = FunctionId(9936);

/// The sources of the functions whose UUIDs end with random bits.
const RANDOM_UUIDS: [&str; 3] = ["gen_random_uuid", "uuid_generate_v4", "uuidv7"];

/// `row` has the value of each visible column of `table`.
pub(super) fn name_bucket(catalog: &Catalog, table: &TableDescriptor, row: &mut [Expr]) {
    let Some(tenancy) = &table.tenancy else { return };
    let position = |id: ColumnId| table.visible_columns().position(|column| column.id == id);
    let Some(home) = position(tenancy.home).map(|at| row[at].clone()).filter(may_be_repeated) else { return };
    let count = constant(Datum::Int4(tenancy.buckets.cast_signed()), SqlType::INT4);
    for index in table.named_indexes() {
        let Some(buckets) = index.buckets.filter(|buckets| buckets.column != tenancy.home) else { continue };
        let Some((at, column)) = position(buckets.column).zip(table.column(buckets.column)) else { continue };
        let (Some(default), Expr::Call { function, args, ty }) = (&column.default, &row[at]) else { continue };
        let is_random_uuid = functions::by_id(*function).is_some_and(|entry| RANDOM_UUIDS.contains(&entry.source));
        let (function, args) = match &args[..] {
            [] if is_random_uuid => (UUID_IN_BUCKET, vec![row[at].clone(), home.clone(), count.clone()]),
            [sequence @ Expr::Const { value: Datum::Oid(oid), .. }]
                if StoredExpr::is_nextval(*function)
                    && default.relations() == [Oid(*oid)]
                    && may_skip_values(catalog, table, index, column.id) =>
            {
                let is_identity = boolean(*function == StoredExpr::IDENTITY_NEXTVAL);
                (StoredExpr::NEXTVAL_IN_BUCKET, vec![sequence.clone(), home.clone(), count.clone(), is_identity])
            }
            _ => continue,
        };
        row[at] = Expr::Call { function, args, ty: *ty };
    }
}

/// Whether evaluating the expression a second time has no effect.
fn may_be_repeated(expr: &Expr) -> bool {
    let is_plain = |part: &Expr| match part {
        Expr::Const { .. } | Expr::Param { .. } | Expr::Column { .. } | Expr::Cast { .. } => true,
        other => other.builtin_function().is_some(),
    };
    !is_volatile(expr) && !expr.any(&mut |part| !is_plain(part))
}

/// Only a primary key has large gaps, since people may read another number. All columns that reference it must be as wide.
fn may_skip_values(catalog: &Catalog, table: &TableDescriptor, index: &IndexDescriptor, column: ColumnId) -> bool {
    let is_wide = |child: &TableDescriptor| {
        let keys = child.foreign_keys.iter().filter(|key| key.target == table.oid);
        let mut pairs = keys.flat_map(|key| key.columns.iter().zip(&key.target_columns));
        pairs.all(|(own, target)| *target != column || child.column(*own).is_some_and(|it| it.ty == SqlType::INT8))
    };
    let mut children = table.referenced_by.iter().filter_map(|oid| catalog.table(*oid));
    index.primary && is_wide(table) && children.all(|child| is_wide(child))
}
