//! Grammar of aggregates, operators, casts and collations, and of the definition lists that describe them.

use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::{Category, Kw};
use crate::lexer::TokenKind;
use crate::{SyntaxError, SyntaxResult};

impl Parser<'_> {
    /// `(name [= value], …)`
    pub(crate) fn definitions(&mut self) -> SyntaxResult<Vec<Definition>> {
        self.parenthesized(|parser| {
            let name = parser.label()?;
            let value = if parser.take_operator("=") { Some(parser.definition_value()?) } else { None };
            Ok(Definition { name, value })
        })
    }

    fn definition_value(&mut self) -> SyntaxResult<DefinitionValue> {
        let is_number = |kind| matches!(kind, TokenKind::Integer | TokenKind::Decimal);
        match self.peek() {
            _ if self.token().is_string() => self.string().map(DefinitionValue::Text),
            kind if is_number(kind) || kind == TokenKind::Operator && is_number(self.peek_at(1)) => {
                Ok(DefinitionValue::Number(self.setting_value()?.to_text()))
            }
            TokenKind::Operator | TokenKind::Keyword(Kw::Operator) => self.operator().map(DefinitionValue::Operator),
            TokenKind::Keyword(keyword) if keyword.category() == Category::Reserved || keyword == Kw::None => {
                let word = self.label()?;
                Ok(DefinitionValue::Name(TypeName::named(word.at, vec![word])))
            }
            _ => self.type_name().map(DefinitionValue::Name),
        }
    }

    pub(crate) fn create_aggregate(&mut self, or_replace: bool) -> SyntaxResult<Ddl> {
        self.expect_kw(Kw::Aggregate)?;
        let name = self.routine_name()?;
        let is_old_syntax = self.peek_at(2) == TokenKind::Operator && self.text_at(2) == "=";
        let (parameters, direct_count) = match is_old_syntax {
            true => (None, None),
            false => self.aggregate_parameters().map(|(parameters, direct)| (Some(parameters), direct))?,
        };
        let definitions = self.definitions()?;
        Ok(Ddl::CreateAggregate(CreateAggregate { name, or_replace, parameters, direct_count, definitions }))
    }

    /// `aggr_args`: the parameters, and how many of them precede ORDER BY.
    pub(crate) fn aggregate_parameters(&mut self) -> SyntaxResult<(Vec<Parameter>, Option<usize>)> {
        self.expect(TokenKind::LeftParen)?;
        let (mut parameters, mut direct_count) = (Vec::new(), None);
        if !self.take_operator("*") {
            if !self.is(Kw::Order) {
                parameters = self.list(Self::parameter)?;
            }
            if self.take_kws(&[Kw::Order, Kw::By]) {
                direct_count = Some(parameters.len());
                parameters.extend(self.list(Self::parameter)?);
            }
        }
        self.expect(TokenKind::RightParen)?;
        if let Some(output) = parameters.iter().find(|parameter| parameter.mode().is_output()) {
            let error = SyntaxError::new(sqlstate::FEATURE_NOT_SUPPORTED, "aggregates cannot have output arguments");
            return Err(self.locate(error, output.at));
        }
        Ok((parameters, direct_count))
    }

    pub(crate) fn create_operator(&mut self) -> SyntaxResult<Ddl> {
        self.expect_kw(Kw::Operator)?;
        Ok(Ddl::CreateOperator { name: self.operator_object_name()?, definitions: self.definitions()? })
    }

    /// `any_operator`: `[schema.]symbol`
    pub(crate) fn operator_object_name(&mut self) -> SyntaxResult<ObjectName> {
        let mut names = Vec::new();
        while self.peek() != TokenKind::Operator {
            names.push(self.name()?);
            self.expect(TokenKind::Dot)?;
        }
        let at = self.at();
        names.push(Name::new(self.operator()?.symbol, at));
        self.object_name_from(names)
    }

    /// `(left, right)`, where either may be NONE.
    pub(crate) fn operand_types(&mut self) -> SyntaxResult<Signature> {
        let operand =
            |parser: &mut Self| if parser.take_kw(Kw::None) { Ok(None) } else { parser.type_name().map(Some) };
        self.expect(TokenKind::LeftParen)?;
        let left = operand(self)?;
        if left.is_some() && self.peek() == TokenKind::RightParen {
            let hint = "Use NONE to denote the missing argument of a unary operator.";
            return Err(self.error_at("missing argument", self.at()).with_hint(hint));
        }
        self.expect(TokenKind::Comma)?;
        let right = operand(self)?;
        self.expect(TokenKind::RightParen)?;
        Ok(Signature::Operands(left, right))
    }

    /// `(source AS target)`
    pub(crate) fn cast_types(&mut self) -> SyntaxResult<(TypeName, TypeName)> {
        self.expect(TokenKind::LeftParen)?;
        let source = self.type_name()?;
        self.expect_kw(Kw::As)?;
        let target = self.type_name()?;
        self.expect(TokenKind::RightParen)?;
        Ok((source, target))
    }

    pub(crate) fn create_cast(&mut self) -> SyntaxResult<Ddl> {
        self.expect_kw(Kw::Cast)?;
        let (source, target) = self.cast_types()?;
        let method = if self.take_kws(&[Kw::Without, Kw::Function]) {
            CastMethod::Binary
        } else if self.take_kws(&[Kw::With, Kw::Inout]) {
            CastMethod::InOut
        } else {
            self.expect_kws(&[Kw::With, Kw::Function])?;
            CastMethod::Function(Box::new(self.routine_reference(ObjectKind::Function)?))
        };
        let contexts: [(&[Kw], CastContext); 2] =
            [(&[Kw::As, Kw::Implicit], CastContext::Implicit), (&[Kw::As, Kw::Assignment], CastContext::Assignment)];
        let context = self.choice(contexts).unwrap_or(CastContext::Explicit);
        Ok(Ddl::CreateCast(CreateCast { source, target, method, context }))
    }

    pub(crate) fn create_collation(&mut self) -> SyntaxResult<Ddl> {
        self.expect_kw(Kw::Collation)?;
        let if_not_exists = self.if_not_exists();
        let name = self.object_name()?;
        let source = match self.take_kw(Kw::From) {
            true => CollationSource::Copy(self.any_name()?),
            false => CollationSource::Definitions(self.definitions()?),
        };
        Ok(Ddl::CreateCollation(CreateCollation { name, if_not_exists, source }))
    }

    pub(crate) fn alter_collation(&mut self) -> SyntaxResult<Statement> {
        self.expect_kw(Kw::Collation)?;
        let name = self.object_name()?;
        if self.take_kws(&[Kw::Refresh, Kw::Version]) {
            return Ok(super::ddl(Ddl::RefreshCollationVersion(name)));
        }
        self.alter_object(ObjectReference::new(ObjectKind::Collation, name), false)
    }
}
