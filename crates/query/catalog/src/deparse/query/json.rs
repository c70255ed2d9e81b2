//! The SQL/JSON constructs of a stored query.

use syntax::ast::{Call, Expr, ExprKind, JsonClauses, JsonColumn, JsonConstruct, Name};

use super::QueryWriter;
use crate::deparse::relation::join;
use crate::deparse::sql_json::{JsonParts, behaviors};
use crate::quote::quote_ident;
use crate::sql_json::form_of;

impl QueryWriter<'_> {
    pub(super) fn json(&mut self, call: &Call, clauses: &JsonClauses) {
        let mut operands: Vec<String> =
            call.args.iter().map(|arg| self.json_operand(arg, clauses.is_over_query)).collect();
        if let Some(last) = operands.last_mut() {
            *last += &path_name(clauses.path_name.as_ref());
            if !call.order_by.is_empty() {
                *last += &format!(" ORDER BY {}", self.captured(|writer| writer.order_by(&call.order_by, &[])));
            }
        }
        let usual_type = match clauses.construct {
            JsonConstruct::Value | JsonConstruct::Serialize => Some("text".to_owned()),
            JsonConstruct::Query => Some("jsonb".to_owned()),
            _ => None,
        };
        let parts = JsonParts {
            operands,
            passing: clauses
                .passing
                .iter()
                .map(|(name, value)| (name.text.clone(), self.json_operand(value, false)))
                .collect(),
            returning: clauses.returning.as_ref().map(|ty| self.type_name(ty)).or(usual_type),
            columns: self.json_columns(&clauses.columns),
            defaults: self.json_defaults(clauses),
        };
        self.push(parts.text(form_of(clauses)));
    }

    fn json_operand(&mut self, operand: &Expr, is_query: bool) -> String {
        match &operand.kind {
            ExprKind::Subquery(query) if is_query => self.captured(|writer| drop(writer.query(query, &[]))),
            ExprKind::Call(format) if is_query => self.json_operand(&format.args[0], true) + " FORMAT JSON",
            ExprKind::Text(text) => match self.literal(operand, false) {
                literal if literal.starts_with('\'') => literal,
                _ => crate::deparse::constant::quoted(text),
            },
            _ => self.captured(|writer| writer.expr(operand)),
        }
    }

    fn json_defaults(&mut self, clauses: &JsonClauses) -> [String; 2] {
        clauses
            .defaults
            .each_ref()
            .map(|default| default.as_ref().map(|it| self.json_operand(it, false)).unwrap_or_default())
    }

    fn json_columns(&mut self, columns: &[JsonColumn]) -> String {
        if columns.is_empty() {
            return String::new();
        }
        stacker::maybe_grow(64 << 10, 1 << 20, || {
            format!(" COLUMNS ({})", join(columns.iter().map(|column| self.json_column(column))))
        })
    }

    fn json_column(&mut self, column: &JsonColumn) -> String {
        match column {
            JsonColumn::Ordinality(name) => format!("{} FOR ORDINALITY", quote_ident(&name.text)),
            JsonColumn::Nested { path, name, columns } => {
                format!(
                    "NESTED PATH {}{}{}",
                    self.json_operand(path, false),
                    path_name(name.as_ref()),
                    self.json_columns(columns)
                )
            }
            JsonColumn::Value { name, path, clauses } => {
                let ty = clauses.returning.as_ref().map(|ty| self.type_name(ty)).unwrap_or_default();
                let exists = if clauses.construct == JsonConstruct::Exists { " EXISTS" } else { "" };
                let path =
                    path.as_ref().map(|path| format!(" PATH {}", self.json_operand(path, false))).unwrap_or_default();
                format!(
                    "{} {ty}{exists}{path}{}",
                    quote_ident(&name.text),
                    behaviors(form_of(clauses), &self.json_defaults(clauses))
                )
            }
        }
    }
}

fn path_name(name: Option<&Name>) -> String {
    name.map(|name| format!(" AS {}", quote_ident(&name.text))).unwrap_or_default()
}
