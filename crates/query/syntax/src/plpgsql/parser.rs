//! The state of the PL/pgSQL parser, and its handling of words, variables and scopes.

use super::ast::*;
use super::namespace::Item;
use super::{Header, Namespace, ScopeId};
use crate::ast::{At, Name};
use crate::grammar::Parser;
use crate::lexer::TokenKind;
use crate::{SyntaxError, SyntaxResult};

/// PL/pgSQL's own reserved words. SQL's reserved words are ordinary identifiers outside embedded SQL.
const RESERVED: [&str; 24] = [
    "all", "begin", "by", "case", "declare", "else", "end", "execute", "for", "foreach", "from", "if", "in", "into",
    "loop", "not", "null", "or", "strict", "then", "to", "using", "when", "while",
];

pub(super) struct BodyParser<'a> {
    /// The token cursor, which also parses type names.
    pub sql: Parser<'a>,
    pub header: &'a Header,
    pub variables: Vec<Variable>,
    pub fragments: Vec<Fragment>,
    pub shadowing: Vec<Name>,
    pub namespace: Namespace,
    pub scope: ScopeId,
    /// The number of statements that enclose the current one.
    pub depth: u32,
    /// An offset and its line, from which [`BodyParser::line`] continues counting.
    counted: (At, u32),
}

impl<'a> BodyParser<'a> {
    pub fn new(sql: Parser<'a>, header: &'a Header) -> BodyParser<'a> {
        let mut namespace = Namespace::default();
        let scope = namespace.add(None, &header.name, Item::Block);
        let (variables, fragments, shadowing) = Default::default();
        let mut parser =
            BodyParser { sql, header, variables, fragments, shadowing, namespace, scope, depth: 0, counted: (0, 1) };
        for names in &header.variables {
            let Some((name, aliases)) = names.split_last() else { continue };
            let id = parser.declare(name, VariableType::Predeclared);
            aliases.iter().for_each(|alias| parser.add_name(alias, id));
        }
        parser
    }

    /// The line of the current token.
    pub fn line(&mut self) -> u32 {
        let (from, line) = self.counted;
        let to = self.sql.at().max(from);
        let passed = self.sql.source[from as usize..to as usize].matches('\n').count();
        self.counted = (to, line + passed as u32);
        self.counted.1
    }

    pub fn is_at(&self, ahead: usize, word: &str) -> bool {
        matches!(
            self.sql.peek_at(ahead),
            TokenKind::Word
                | TokenKind::Keyword(_)
                | TokenKind::Operator
                | TokenKind::Comma
                | TokenKind::Semicolon
                | TokenKind::DotDot
                | TokenKind::Colon
                | TokenKind::RightParen
                | TokenKind::RightBracket
        ) && self.sql.text_at(ahead).eq_ignore_ascii_case(word)
    }

    /// Whether the current token is this unquoted word or this punctuation.
    pub fn is(&self, word: &str) -> bool {
        self.is_at(0, word)
    }

    pub fn is_one_of(&self, words: &[&str]) -> bool {
        words.iter().any(|word| self.is(word))
    }

    pub fn take(&mut self, word: &str) -> bool {
        let found = self.is(word);
        if found {
            self.sql.advance();
        }
        found
    }

    pub fn expect(&mut self, word: &str) -> SyntaxResult<()> {
        if self.take(word) { Ok(()) } else { Err(self.sql.unexpected()) }
    }

    /// Like [`BodyParser::expect`], but the error names the missing word.
    pub fn require(&mut self, word: &str) -> SyntaxResult<()> {
        if self.take(word) {
            return Ok(());
        }
        Err(self.sql.error_near(&format!("syntax error, expected \"{}\"", word.to_ascii_uppercase())))
    }

    /// Consumes the first word that matches, and returns its value.
    pub fn choice<T: Copy>(&mut self, choices: &[(&str, T)]) -> Option<T> {
        choices.iter().find(|(word, _)| self.take(word)).map(|&(_, value)| value)
    }

    pub fn take_assignment_operator(&mut self) -> bool {
        self.sql.take(TokenKind::ColonEquals) || self.take("=")
    }

    pub fn is_identifier(&self) -> bool {
        self.sql.peek() == TokenKind::Param || self.sql.could_be_label() && !self.is_one_of(&RESERVED)
    }

    /// An identifier, or `$n`.
    pub fn identifier(&mut self) -> SyntaxResult<Name> {
        if !self.is_identifier() {
            return Err(self.sql.unexpected());
        }
        if self.sql.peek() != TokenKind::Param {
            return self.sql.label();
        }
        let token = self.sql.advance();
        Ok(Name::new(token.text(self.sql.source), token.start))
    }

    pub fn dotted_name(&mut self) -> SyntaxResult<Vec<Name>> {
        let first = self.identifier()?;
        self.sql.attributes(first)
    }

    pub fn declare(&mut self, name: &str, ty: VariableType) -> VariableId {
        let (id, line) = (self.variables.len(), self.line());
        let variable = Variable {
            name: name.to_owned(),
            ty,
            collation: None,
            is_constant: false,
            not_null: false,
            default: None,
            cursor: None,
            line,
        };
        self.variables.push(variable);
        self.add_name(name, id);
        id
    }

    pub fn declare_builtin(&mut self, name: &str, ty: &str) -> VariableId {
        self.declare(name, VariableType::Named(crate::ast::TypeName::builtin(ty, self.sql.at())))
    }

    pub fn add_name(&mut self, name: &str, id: VariableId) {
        self.scope = self.namespace.add(Some(self.scope), name, Item::Variable(id));
    }

    /// Opens the scope of a block or loop. The caller restores [`BodyParser::scope`] at its end.
    pub fn open_scope(&mut self, label: Option<&Name>, item: Item) -> ScopeId {
        self.scope = self.namespace.add(Some(self.scope), label.map_or("", Name::as_str), item);
        self.scope
    }

    /// The variable that `names` starts with, and the remaining names. Types are not known yet, so `a.b` means a
    /// variable of the block `a` if there is one, and otherwise a field.
    pub fn find_variable<'n>(&self, names: &'n [Name]) -> Option<(VariableId, &'n [Name])> {
        let parts: Vec<&str> = names.iter().map(Name::as_str).collect();
        let whole = self.namespace.variable(self.scope, &parts, |_| false);
        let (id, used) = whole.or_else(|| self.namespace.variable(self.scope, &parts, |_| true))?;
        Some((id, &names[used..]))
    }

    /// Like [`BodyParser::find_variable`], for a variable that must exist and be writable.
    pub fn assignable<'n>(&self, names: &'n [Name]) -> SyntaxResult<(VariableId, &'n [Name])> {
        let (id, rest) = self.find_variable(names).ok_or_else(|| self.unknown_variable(names))?;
        let variable = &self.variables[id];
        if variable.is_constant {
            let message = format!("variable \"{}\" is declared CONSTANT", variable.name);
            return Err(self.error(sqlstate::ERROR_IN_ASSIGNMENT, message, names[0].at));
        }
        Ok((id, rest))
    }

    pub fn target(&mut self) -> SyntaxResult<Target> {
        let names = self.dotted_name()?;
        self.target_named(&names)
    }

    pub fn target_named(&self, names: &[Name]) -> SyntaxResult<Target> {
        match self.assignable(names)? {
            (variable, rest @ ([] | [_])) => Ok(Target { variable, field: rest.first().map(|name| name.text.clone()) }),
            _ => Err(self.unknown_variable(names)),
        }
    }

    /// `item, item, …`
    pub fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> SyntaxResult<T>) -> SyntaxResult<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.take(",") {
            items.push(item(self)?);
        }
        Ok(items)
    }

    pub fn unknown_variable(&self, names: &[Name]) -> SyntaxError {
        self.sql.error_at(format!("\"{}\" is not a known variable", dotted(names)), names[0].at)
    }

    pub fn error(&self, state: &'static str, message: impl Into<String>, at: At) -> SyntaxError {
        self.sql.locate(SyntaxError::new(state, message), at)
    }
}

pub(super) fn dotted(names: &[Name]) -> String {
    names.iter().map(Name::as_str).collect::<Vec<_>>().join(".")
}
