//! The rows OLD and NEW of RETURNING.
//!
//! They are relations whose columns are computed from values that the `Modify` node adds to the row that RETURNING reads
//! ([`LocationColumns::versions`](crate::plan::write::LocationColumns::versions)).

use catalog::SystemColumn;
use functions::Expr;
use sqlstate::SqlResult;
use syntax::ast;
use types::SqlType;

use super::target::Target;
use crate::bind::Binder;
use crate::bind::from::system_field;
use crate::bind::scope::{Column, Relation, Scope};
use crate::plan::Field;
use crate::plan::expression::map_columns;

/// The ids and fields of the added values.
pub(super) type Added = Vec<(usize, Field)>;

impl Binder<'_> {
    /// Adds OLD and NEW to `scope`, whose first relation is the target over the new row. `before` is the target as the statement
    /// has read it. Both are computed from the columns `row`, which begin with the table row.
    pub(super) fn add_versions(
        &mut self,
        written: &ast::Returning,
        target: &Target,
        before: Relation,
        row: &[usize],
        scope: &mut Scope,
    ) -> SqlResult<Added> {
        let table_oid = system_field(&target.table, SystemColumn::TableOid);
        let fields = [table_oid.clone(), table_oid.clone()].into_iter().chain(target.row_fields());
        let added: Added = fields.map(|field| (self.ids.allocate(), field)).collect();
        let mut old_id =
            |id: usize| row.iter().zip(&added[2..]).find(|(new, _)| **new == id).map_or(id, |(_, old)| old.0);

        for (version, mut relation) in [before, scope.relations[0].clone()].into_iter().enumerate() {
            let Some(name) = self.version_name(written, version, scope)? else { continue };
            let witness = added[version].0;
            let exists =
                Expr::IsNull { arg: Box::new(Expr::Column { index: witness, ty: SqlType::OID }), negated: true };
            relation.columns.truncate(target.relation().visible_columns().count());
            for column in &mut relation.columns {
                let mut value = column.expr();
                if version == 0 {
                    map_columns(&mut value, &mut old_id);
                }
                column.computed =
                    Some(Expr::Case { ty: value.ty(), whens: vec![(exists.clone(), value)], otherwise: None });
                column.id = self.ids.allocate();
            }
            relation.columns.push(Column {
                hidden: true,
                mention: Some(target.mentions[0]),
                ..Column::of_field(witness, &table_oid)
            });
            scope.relations.push(Relation {
                name,
                schema: None,
                needs_qualifier: true,
                nullable: true,
                witness: Some(witness),
                scan: None,
                ..relation
            });
        }
        Ok(added)
    }

    /// `None` if the row has no alias, and a relation or a variable, such as NEW in a trigger, has its usual name.
    fn version_name(&self, written: &ast::Returning, version: usize, scope: &Scope) -> SqlResult<Option<String>> {
        let is_relation = |name: &str| scope.relations.iter().any(|relation| relation.name == name);
        match &written.aliases[version] {
            Some(alias) if is_relation(alias.as_str()) => Err(self.error_at(
                alias.at,
                sqlstate::DUPLICATE_ALIAS,
                format!("table name \"{alias}\" specified more than once"),
            )),
            Some(alias) => Ok(Some(alias.text.clone())),
            None => {
                let name = ["old", "new"][version];
                let is_taken = is_relation(name)
                    || written.aliases.iter().flatten().any(|alias| alias.text == name)
                    || self
                        .environment
                        .variables
                        .is_some_and(|variables| !matches!(variables.named(&[name]), Ok(None)));
                Ok((!is_taken).then(|| name.to_owned()))
            }
        }
    }
}
