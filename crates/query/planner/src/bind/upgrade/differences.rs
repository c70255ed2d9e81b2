//! The constructs to which cluster version 7 gave another meaning than this release does.
//!
//! Each test is a necessary condition: a query that passes none keeps its rows, and one that passes a test may keep them too.

use catalog::{Catalog, ObjectId, Referent, RoutineDescriptor, StoredQuery};
use functions::Expr;
use syntax::ast::At;
use types::{Oid, SqlType};

use crate::bind::domain::has_domain;
use crate::plan::Plan;
use crate::plan::expression::is_row_free;

/// `queries` are the stored query and what this release records for it. `plan` is what it means now.
pub(super) fn may_differ(
    catalog: &Catalog,
    database: Oid,
    queries: [&StoredQuery; 2],
    routine: Option<&RoutineDescriptor>,
    plan: &Plan,
) -> bool {
    let tokens = syntax::tokens(&queries[0].text).unwrap_or_default();
    let word = |text: &str| text.trim_matches('"').to_ascii_lowercase();
    let (positions, words) = tokens.into_iter().map(|(at, text)| (at, word(text))).unzip();
    let query = Query { catalog, database, old: queries[0], new: queries[1], routine, plan, positions, words };
    query.casts_operand_to_text()
        || query.applies_cast_to_json()
        || query.depends_on_domains()
        || query.collates_literal()
        || query.groups_by_row()
        || query.converts_missing_row()
        || query.reads_row_of_function()
        // It shows domains and row types that version 7 had lost.
        || query.has_word(&["pg_typeof"])
}

struct Query<'a> {
    catalog: &'a Catalog,
    database: Oid,
    old: &'a StoredQuery,
    new: &'a StoredQuery,
    routine: Option<&'a RoutineDescriptor>,
    plan: &'a Plan,
    /// The position of each token, and its text in lower case.
    positions: Vec<At>,
    words: Vec<String>,
}

impl Query<'_> {
    /// `||`, `quote_literal` and `quote_nullable` used the text form of an operand instead of its cast to `text`.
    fn casts_operand_to_text(&self) -> bool {
        let is_of_inet = |node: &Expr| matches!(node, Expr::Cast { arg, ty, .. } if (arg.ty().oid, ty.oid) == (SqlType::INET.oid, SqlType::TEXT.oid));
        self.has_word(&["||", "quote_literal", "quote_nullable", "textanycat", "anytextcat"])
            && (self.has_node(is_of_inet) || self.calls_cast_to(SqlType::TEXT))
    }

    /// `to_json` and its relatives ignored user-defined casts to `json`.
    fn applies_cast_to_json(&self) -> bool {
        self.words.iter().any(|word| word.contains("json")) && self.calls_cast_to(SqlType::JSON)
    }

    /// Literals, polymorphic functions and some operators ignored the domains of other operands, and a cast checked a value that
    /// had its domain already. Where that matters, the plan now has a conversion to a domain. `ARRAY[…]` and `array_agg` made a
    /// further dimension of a domain over an array.
    fn depends_on_domains(&self) -> bool {
        let is_over_array = |ty: SqlType| has_domain(ty) && self.catalog.base_type(ty).element().is_some();
        let column_type = |object: &ObjectId| match *object {
            ObjectId::Column { table, column } => Some(self.catalog.table(table)?.column(column)?.declared_type()),
            ObjectId::Routine(oid) => Some(self.catalog.routine(oid)?.result.into()),
            _ => None,
        };
        let parameters = self.routine.into_iter().flat_map(|routine| routine.inputs()).map(|it| SqlType::from(it.ty));
        self.has_node(|node| matches!(node, Expr::CheckDomain { .. }))
            || self.has_word(&["array", "array_agg"])
                && self.old.depends_on.iter().filter_map(column_type).chain(parameters).any(is_over_array)
    }

    /// COLLATE made an untyped literal `text`, and a cast to a domain replaced its collation.
    fn collates_literal(&self) -> bool {
        self.has_node(
            |node| matches!(node, Expr::Collate { arg, ty } if ty.oid != SqlType::TEXT.oid && is_row_free(arg)),
        )
    }

    /// `GROUP BY ROW(a, b)` meant `GROUP BY (a, b)`.
    fn groups_by_row(&self) -> bool {
        let mut grouping = self.words.windows(2).skip_while(|pair| **pair != ["group", "by"]);
        grouping.any(|pair| *pair == ["row", "("])
    }

    /// The row of a subquery that an outer join had not matched stayed NULL when it was converted to a composite type.
    fn converts_missing_row(&self) -> bool {
        !self.new.choices.row_types.is_empty() && self.has_word(&["left", "right", "full"])
    }

    /// The whole row of a function in FROM was a `record`, whose fields took the names of the column aliases.
    fn reads_row_of_function(&self) -> bool {
        let expands = |relation: Oid| {
            let positions = self.positions.iter().map(|at| StoredQuery::expansion_position(*at));
            let mut referents = positions.flat_map(|at| [self.old.referent(at), self.new.referent(at)]);
            referents.any(|it| matches!(it, Some(Referent::Relation(expanded)) if expanded.oid == relation))
        };
        self.has_node(|node| {
            matches!(node, Expr::Row { ty, .. } if self.catalog.relation_of_type(ty.oid).is_some_and(|it| expands(it.oid)))
        })
    }

    /// Whether the plan calls the function of a user-defined cast to `to`.
    fn calls_cast_to(&self, to: SqlType) -> bool {
        let casts = self.catalog.casts(self.database).into_iter().filter(|cast| cast.to == to.oid);
        casts.filter_map(|cast| cast.entry().function).any(|function| {
            self.has_node(|node| match node {
                Expr::Routine { routine, .. } => routine.oid.0 == function.0,
                other => other.builtin_function() == Some(function),
            })
        })
    }

    fn has_word(&self, wanted: &[&str]) -> bool {
        self.words.iter().any(|word| wanted.contains(&word.as_str()))
    }

    fn has_node(&self, test: impl Fn(&Expr) -> bool) -> bool {
        self.plan.any_expr(|expr| expr.any(&mut |node| test(node)))
    }
}
