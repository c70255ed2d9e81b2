//! Grammar of RAISE, ASSERT and GET DIAGNOSTICS.

use super::ast::*;
use super::parser::BodyParser;
use crate::{SyntaxError, SyntaxResult};

const LEVELS: [(&str, RaiseLevel); 6] = [
    ("debug", RaiseLevel::Debug),
    ("log", RaiseLevel::Log),
    ("info", RaiseLevel::Info),
    ("notice", RaiseLevel::Notice),
    ("warning", RaiseLevel::Warning),
    ("exception", RaiseLevel::Exception),
];

/// The fields of an error, with their names in RAISE and in GET STACKED DIAGNOSTICS.
const FIELDS: [(RaiseOption, &str, &str); 9] = [
    (RaiseOption::Errcode, "ERRCODE", "returned_sqlstate"),
    (RaiseOption::Message, "MESSAGE", "message_text"),
    (RaiseOption::Detail, "DETAIL", "pg_exception_detail"),
    (RaiseOption::Hint, "HINT", "pg_exception_hint"),
    (RaiseOption::Column, "COLUMN", "column_name"),
    (RaiseOption::Constraint, "CONSTRAINT", "constraint_name"),
    (RaiseOption::Datatype, "DATATYPE", "pg_datatype_name"),
    (RaiseOption::Table, "TABLE", "table_name"),
    (RaiseOption::Schema, "SCHEMA", "schema_name"),
];

impl RaiseOption {
    pub fn name(self) -> &'static str {
        FIELDS.iter().find(|field| field.0 == self).map_or("", |field| field.1)
    }
}

impl BodyParser<'_> {
    pub(super) fn raise(&mut self) -> SyntaxResult<Raise> {
        let level = self.choice(&LEVELS);
        let mut raise = Raise {
            level: level.unwrap_or(RaiseLevel::Exception),
            condition: None,
            format: None,
            arguments: Vec::new(),
            options: Vec::new(),
        };
        if self.sql.token().is_string() {
            let format = self.sql.string()?;
            while self.take(",") {
                raise.arguments.push(self.expression(&[";", ",", "using"])?);
            }
            check_argument_count(&format, raise.arguments.len())?;
            raise.format = Some(format);
        } else if self.take("sqlstate") {
            raise.condition = Some(self.sqlstate()?);
        } else if !self.is("using") && (level.is_some() || !self.is(";")) {
            let name = self.identifier()?.text;
            super::condition_code(&name)?;
            raise.condition = Some(name);
        }
        if self.take("using") {
            raise.options = self.list(Self::raise_option)?;
        }
        Ok(raise)
    }

    fn raise_option(&mut self) -> SyntaxResult<(RaiseOption, FragmentId)> {
        let option = self.choice(&FIELDS.map(|(option, name, _)| (name, option)));
        let option = option.ok_or_else(|| self.sql.error_near("unrecognized RAISE statement option"))?;
        if !self.take_assignment_operator() {
            return Err(self.sql.error_near("syntax error, expected \"=\""));
        }
        Ok((option, self.expression(&[";", ","])?))
    }

    pub(super) fn assert_statement(&mut self) -> SyntaxResult<StatementKind> {
        let condition = self.expression(&[";", ","])?;
        let message = if self.take(",") { Some(self.expression(&[";"])?) } else { None };
        Ok(StatementKind::Assert { condition, message })
    }

    pub(super) fn get_diagnostics(&mut self) -> SyntaxResult<StatementKind> {
        let at = self.sql.previous_end() - "get".len() as u32;
        let is_stacked = !self.take("current") && self.take("stacked");
        self.expect("diagnostics")?;
        let items = self.list(|parser| {
            let target = parser.target()?;
            if !parser.take_assignment_operator() {
                return Err(parser.sql.unexpected());
            }
            let name = parser.sql.text().to_ascii_uppercase();
            let item = parser.diagnostics_item()?;
            let is_current = matches!(item, DiagnosticsItem::RowCount | DiagnosticsItem::RoutineOid);
            if item != DiagnosticsItem::Context && is_stacked == is_current {
                let area = if is_stacked { "STACKED" } else { "CURRENT" };
                return Err(parser
                    .sql
                    .error_at(format!("diagnostics item {name} is not allowed in GET {area} DIAGNOSTICS"), at));
            }
            Ok((target, item))
        })?;
        Ok(StatementKind::GetDiagnostics { is_stacked, items })
    }

    fn diagnostics_item(&mut self) -> SyntaxResult<DiagnosticsItem> {
        const ITEMS: [(&str, DiagnosticsItem); 4] = [
            ("pg_routine_oid", DiagnosticsItem::RoutineOid),
            ("row_count", DiagnosticsItem::RowCount),
            ("pg_context", DiagnosticsItem::Context),
            ("pg_exception_context", DiagnosticsItem::ExceptionContext),
        ];
        let fields = FIELDS.map(|(field, _, name)| (name, DiagnosticsItem::Error(field)));
        let item = self.choice(&ITEMS).or_else(|| self.choice(&fields));
        item.ok_or_else(|| self.sql.error_near("unrecognized GET DIAGNOSTICS item"))
    }
}

fn check_argument_count(format: &str, given: usize) -> SyntaxResult<()> {
    let expected = format.replace("%%", "").matches('%').count();
    let problem = match given.cmp(&expected) {
        std::cmp::Ordering::Less => "few",
        std::cmp::Ordering::Equal => return Ok(()),
        std::cmp::Ordering::Greater => "many",
    };
    Err(SyntaxError::new(sqlstate::SYNTAX_ERROR, format!("too {problem} parameters specified for RAISE")))
}
