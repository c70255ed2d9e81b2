//! Grammar of blocks: directives, declarations, statement lists and exception handlers.

use super::ast::*;
use super::namespace::Item;
use super::parser::{BodyParser, dotted};
use crate::ast::{Name, TypeName};
use crate::lexer::TokenKind;
use crate::{SyntaxError, SyntaxResult};

/// Limits the recursion of the parser, the interpreter and the destructor of the tree.
pub(super) const NESTING_MAX: u32 = 200;

impl BodyParser<'_> {
    pub(super) fn function(mut self) -> SyntaxResult<Function> {
        let found = self.declare("found", VariableType::Predeclared);
        let options = self.options()?;
        let label = self.label()?;
        let body = self.block(label)?;
        self.take(";");
        self.sql.expect_end()?;
        let BodyParser { variables, fragments, namespace, shadowing, .. } = self;
        Ok(Function { variables, fragments, namespace, found, shadowing, options, body })
    }

    fn options(&mut self) -> SyntaxResult<Options> {
        const CONFLICTS: [(&str, VariableConflict); 3] = [
            ("error", VariableConflict::Error),
            ("use_variable", VariableConflict::UseVariable),
            ("use_column", VariableConflict::UseColumn),
        ];
        let mut options = Options::default();
        while self.take("#") {
            if self.take("print_strict_params") {
                let value = self.choice(&[("on", true), ("off", false)]);
                options.print_strict_params = Some(value.ok_or_else(|| self.sql.unexpected())?);
            } else {
                self.expect("variable_conflict")?;
                options.variable_conflict = Some(self.choice(&CONFLICTS).ok_or_else(|| self.sql.unexpected())?);
            }
        }
        Ok(options)
    }

    /// `<<label>>`, if it follows.
    pub(super) fn label(&mut self) -> SyntaxResult<Option<Name>> {
        if !self.take("<<") {
            return Ok(None);
        }
        let label = self.identifier()?;
        self.expect(">>")?;
        Ok(Some(label))
    }

    /// The optional label after END or END LOOP.
    pub(super) fn end_label(&mut self, label: Option<&Name>) -> SyntaxResult<()> {
        if !self.is_identifier() {
            return Ok(());
        }
        let end = self.identifier()?;
        let message = match label {
            Some(label) if *label == end => return Ok(()),
            Some(label) => format!("end label \"{end}\" differs from block's label \"{label}\""),
            None => format!("end label \"{end}\" specified for unlabeled block"),
        };
        Err(self.sql.error_at(message, end.at))
    }

    pub(super) fn block(&mut self, name: Option<Name>) -> SyntaxResult<Statement> {
        let outer = self.scope;
        let label = self.open_scope(name.as_ref(), Item::Block);
        let mut variables = Vec::new();
        if self.is("declare") {
            while !self.is("begin") {
                if !self.take("declare") {
                    variables.extend(self.declaration()?);
                }
            }
        }
        let line = self.line();
        self.expect("begin")?;
        let body = self.statements()?;
        let exceptions = if self.take("exception") { Some(self.exceptions()?) } else { None };
        self.expect("end")?;
        self.end_label(name.as_ref())?;
        self.scope = outer;
        Ok(Statement { kind: StatementKind::Block(Block { label, variables, body, exceptions }), line })
    }

    /// Returns `None` for an alias, which declares no variable.
    fn declaration(&mut self) -> SyntaxResult<Option<VariableId>> {
        if self.is("<<") {
            return Err(self.sql.error_at("block label must be placed before DECLARE, not after", self.sql.at()));
        }
        let line = self.line();
        let name = self.new_name()?;
        if self.take("alias") {
            return self.alias(&name).map(|()| None);
        }
        let is_cursor = self.is_one_of(&["cursor", "scroll", "no"]);
        let id = if is_cursor { self.cursor_declaration(&name)? } else { self.variable_declaration(&name)? };
        self.variables[id].line = line;
        self.expect(";")?;
        Ok(Some(id))
    }

    pub(super) fn new_name(&mut self) -> SyntaxResult<Name> {
        let duplicate = self.sql.mark();
        let name = self.identifier()?;
        if self.namespace.is_declared_in_block(self.scope, name.as_str()) {
            self.sql.back_to(duplicate);
            return Err(self.sql.error_near("duplicate declaration"));
        }
        if self.find_variable(std::slice::from_ref(&name)).is_some() {
            self.shadowing.push(name.clone());
        }
        Ok(name)
    }

    fn alias(&mut self, name: &Name) -> SyntaxResult<()> {
        self.expect("for")?;
        let names = self.dotted_name()?;
        let Some((id, [])) = self.find_variable(&names) else {
            let message = format!("variable \"{}\" does not exist", dotted(&names));
            return Err(self.error(sqlstate::UNDEFINED_OBJECT, message, names[0].at));
        };
        self.add_name(name.as_str(), id);
        self.expect(";")
    }

    fn variable_declaration(&mut self, name: &Name) -> SyntaxResult<VariableId> {
        let is_constant = self.take("constant");
        let ty = self.variable_type()?;
        let at = self.sql.at();
        let collation = self.sql.collate_clause()?;
        let not_null = self.take("not");
        if not_null {
            self.expect("null")?;
        }
        let has_default = self.take_assignment_operator() || self.take("default");
        let default = if has_default { Some(self.expression(&[";"])?) } else { None };
        if not_null && default.is_none() {
            let message = format!("variable \"{name}\" must have a default value, since it's declared NOT NULL");
            return Err(self.error(sqlstate::NULL_VALUE_NOT_ALLOWED, message, at));
        }
        let id = self.declare(name.as_str(), ty);
        let variable = &mut self.variables[id];
        (variable.is_constant, variable.not_null, variable.default) = (is_constant, not_null, default);
        variable.collation = collation;
        Ok(id)
    }

    pub(super) fn variable_type(&mut self) -> SyntaxResult<VariableType> {
        let ty = self.element_type()?;
        let mut is_array = self.take("array");
        while self.sql.take(TokenKind::LeftBracket) {
            self.sql.take(TokenKind::Integer);
            self.sql.expect(TokenKind::RightBracket)?;
            is_array = true;
        }
        Ok(if is_array { VariableType::ArrayOf(Box::new(ty)) } else { ty })
    }

    fn element_type(&mut self) -> SyntaxResult<VariableType> {
        if self.is_one_of(&[";", ",", ")"]) {
            return Err(self.sql.error_near("missing data type declaration"));
        }
        let mark = self.sql.mark();
        if let Ok(names) = self.dotted_name()
            && self.take("%")
        {
            if self.take("rowtype") {
                return Ok(VariableType::RowOf(names));
            }
            self.expect("type")?;
            return Ok(match self.find_variable(&names) {
                Some((id, rest @ ([] | [_]))) => VariableType::Like(id, rest.first().map(|name| name.text.clone())),
                _ => VariableType::Named(TypeName { of_column: true, ..TypeName::named(names[0].at, names) }),
            });
        }
        self.sql.back_to(mark);
        self.sql.type_name().map(VariableType::Named)
    }

    /// Statements up to the word that ends the list.
    pub(super) fn statements(&mut self) -> SyntaxResult<Vec<Statement>> {
        if self.depth >= NESTING_MAX {
            return Err(too_deep());
        }
        self.depth += 1;
        let mut statements = Vec::new();
        while !self.is_one_of(&["end", "else", "when"])
            && (!self.is_one_of(&["elsif", "elseif", "exception"]) || self.begins_assignment())
        {
            statements.extend(stacker::maybe_grow(96 << 10, 1 << 20, || self.statement())?);
        }
        self.depth -= 1;
        Ok(statements)
    }

    fn exceptions(&mut self) -> SyntaxResult<Exceptions> {
        let [sqlstate, sqlerrm] = ["sqlstate", "sqlerrm"].map(|name| {
            let id = self.declare_builtin(name, "text");
            self.variables[id].is_constant = true;
            id
        });
        let mut handlers = Vec::new();
        while handlers.is_empty() || self.is("when") {
            self.expect("when")?;
            let mut conditions = self.conditions()?;
            while self.take("or") {
                conditions.extend(self.conditions()?);
            }
            self.expect("then")?;
            handlers.push(Handler { conditions, body: self.statements()? });
        }
        Ok(Exceptions { sqlstate, sqlerrm, handlers })
    }

    /// A condition name, which may stand for several codes, or `SQLSTATE 'code'`.
    fn conditions(&mut self) -> SyntaxResult<Vec<Condition>> {
        let name = self.identifier()?;
        let conditions: Vec<_> = match name.as_str() {
            "others" => vec![Condition::Others],
            "sqlstate" => vec![Condition::State(self.sqlstate()?)],
            name => super::error_codes(name).map(|code| Condition::State(code.to_owned())).collect(),
        };
        if conditions.is_empty() { Err(super::unrecognized_condition(name.as_str())) } else { Ok(conditions) }
    }

    pub(super) fn sqlstate(&mut self) -> SyntaxResult<String> {
        let mark = self.sql.mark();
        let code = self.sql.string()?;
        if !super::is_sqlstate(&code) {
            self.sql.back_to(mark);
            return Err(self.sql.error_near("invalid SQLSTATE code"));
        }
        Ok(code)
    }

    pub(super) fn begins_assignment(&self) -> bool {
        let continues = matches!(self.sql.peek_at(1), TokenKind::ColonEquals | TokenKind::LeftBracket | TokenKind::Dot);
        self.is_identifier() && (continues || self.is_at(1, "="))
    }
}

pub(super) fn too_deep() -> SyntaxError {
    SyntaxError::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
        .with_hint(format!("A PL/pgSQL function may nest at most {NESTING_MAX} levels."))
}
