//! Grammar of CREATE and ALTER for functions and procedures, and of routine signatures.

use std::mem::discriminant;

use super::ddl;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;
use crate::{SyntaxError, SyntaxResult};

impl Parser<'_> {
    pub(crate) fn create_routine(&mut self, or_replace: bool) -> SyntaxResult<Ddl> {
        let is_procedure = self.advance().kind == TokenKind::Keyword(Kw::Procedure);
        let mut routine = CreateRoutine {
            name: self.routine_name()?,
            or_replace,
            is_procedure,
            parameters: self.possibly_empty_list(Self::parameter_with_default)?,
            returns: None,
            language: None,
            body: None,
            options: Vec::new(),
        };
        if !is_procedure && !self.is_at(1, Kw::Null) && self.take_kw(Kw::Returns) {
            routine.returns = Some(if self.take_kw(Kw::Table) {
                self.table_result(&mut routine.parameters)?
            } else {
                self.type_name()?
            });
        }
        while self.routine_clause(&mut routine)? {}
        if self.is_one_of(&[Kw::Return, Kw::Begin]) {
            let start = self.at();
            self.standard_body()?;
            if routine.body.replace(RoutineBody::Standard(self.text_from(start).to_owned())).is_some() {
                return Err(invalid_definition("duplicate function body specified"));
            }
        }
        Ok(Ddl::CreateRoutine(routine))
    }

    /// `func_name`
    pub(crate) fn routine_name(&mut self) -> SyntaxResult<ObjectName> {
        if self.peek_at(1) != TokenKind::Dot
            && self.peek_at(1) == TokenKind::LeftParen
            && !self.could_be_type_or_function()
        {
            self.name()?;
            return Err(self.unexpected());
        }
        let names = self.function_name()?;
        self.object_name_from(names)
    }

    /// `func_arg`: `[mode] [name] type`, or `name mode type`.
    pub(crate) fn parameter(&mut self) -> SyntaxResult<Parameter> {
        let at = self.at();
        let mut mode = self.parameter_mode();
        let name = if self.begins_with_parameter_name() { Some(self.label()?) } else { None };
        if mode.is_none() && name.is_some() {
            mode = self.parameter_mode();
        }
        Ok(Parameter { mode, name, ty: self.type_name()?, default: None, at })
    }

    fn begins_with_parameter_name(&self) -> bool {
        let type_or_mode_follows = match self.peek_at(1) {
            TokenKind::Word | TokenKind::Quoted | TokenKind::UnicodeQuoted => true,
            TokenKind::Keyword(keyword) => !matches!(keyword, Kw::Default | Kw::Array | Kw::Order | Kw::Precision),
            _ => false,
        };
        self.could_be_type_or_function() && type_or_mode_follows
    }

    fn parameter_mode(&mut self) -> Option<ParameterMode> {
        let modes: [(&[Kw], ParameterMode); 5] = [
            (&[Kw::In, Kw::Out], ParameterMode::InOut),
            (&[Kw::Inout], ParameterMode::InOut),
            (&[Kw::In], ParameterMode::In),
            (&[Kw::Out], ParameterMode::Out),
            (&[Kw::Variadic], ParameterMode::Variadic),
        ];
        self.choice(modes)
    }

    fn parameter_with_default(&mut self) -> SyntaxResult<Parameter> {
        let mut parameter = self.parameter()?;
        if self.take_kw(Kw::Default) || self.take_operator("=") {
            parameter.default = Some(self.source_expression()?);
        }
        Ok(parameter)
    }

    /// The columns after `RETURNS TABLE`. Appends them to `parameters` and returns the result type.
    fn table_result(&mut self, parameters: &mut Vec<Parameter>) -> SyntaxResult<TypeName> {
        let at = self.at();
        let columns = self.parenthesized(|parser| {
            let name = parser.non_reserved()?;
            let (at, mode) = (name.at, Some(ParameterMode::Table));
            Ok(Parameter { mode, name: Some(name), ty: parser.type_name()?, default: None, at })
        })?;
        if parameters.iter().any(|parameter| parameter.mode().is_output()) {
            let message = "OUT and INOUT arguments aren't allowed in TABLE functions";
            return Err(SyntaxError::new(sqlstate::SYNTAX_ERROR, message));
        }
        let ty = match &columns[..] {
            [only] => only.ty.clone(),
            _ => TypeName::builtin("record", at),
        };
        parameters.extend(columns);
        Ok(TypeName { setof: true, ..ty })
    }

    /// Parses one clause of CREATE FUNCTION into `routine`. Returns false if none follows.
    fn routine_clause(&mut self, routine: &mut CreateRoutine) -> SyntaxResult<bool> {
        let at = self.at();
        let is_repeated = if self.take_kw(Kw::As) {
            let first = self.string()?;
            let body = match self.take(TokenKind::Comma) {
                true => RoutineBody::Linked { file: first, symbol: self.string()? },
                false => RoutineBody::Quoted(first),
            };
            routine.body.replace(body).is_some()
        } else if self.take_kw(Kw::Language) {
            routine.language.replace(self.word_or_string()?).is_some()
        } else {
            return self.add_routine_option(&mut routine.options, routine.is_procedure);
        };
        if is_repeated { Err(self.error_at("conflicting or redundant options", at)) } else { Ok(true) }
    }

    fn add_routine_option(&mut self, options: &mut Vec<RoutineOption>, is_procedure: bool) -> SyntaxResult<bool> {
        let at = self.at();
        let Some(option) = self.routine_option()? else { return Ok(false) };
        let is_setting = matches!(option, RoutineOption::Set(_));
        let fits_procedure =
            is_setting || matches!(option, RoutineOption::SecurityDefiner(_) | RoutineOption::Transform(_));
        if is_procedure && !fits_procedure {
            return Err(self.locate(invalid_definition("invalid attribute in procedure definition"), at));
        }
        if !is_setting && options.iter().any(|other| discriminant(other) == discriminant(&option)) {
            return Err(self.error_at("conflicting or redundant options", at));
        }
        options.push(option);
        Ok(true)
    }

    fn routine_option(&mut self) -> SyntaxResult<Option<RoutineOption>> {
        let flags: [(&[Kw], RoutineOption); 13] = [
            (&[Kw::Immutable], RoutineOption::Volatility(Volatility::Immutable)),
            (&[Kw::Stable], RoutineOption::Volatility(Volatility::Stable)),
            (&[Kw::Volatile], RoutineOption::Volatility(Volatility::Volatile)),
            (&[Kw::Strict], RoutineOption::Strict(true)),
            (&[Kw::Returns, Kw::Null, Kw::On, Kw::Null, Kw::Input], RoutineOption::Strict(true)),
            (&[Kw::Called, Kw::On, Kw::Null, Kw::Input], RoutineOption::Strict(false)),
            (&[Kw::Security, Kw::Definer], RoutineOption::SecurityDefiner(true)),
            (&[Kw::Security, Kw::Invoker], RoutineOption::SecurityDefiner(false)),
            (&[Kw::External, Kw::Security, Kw::Definer], RoutineOption::SecurityDefiner(true)),
            (&[Kw::External, Kw::Security, Kw::Invoker], RoutineOption::SecurityDefiner(false)),
            (&[Kw::Leakproof], RoutineOption::Leakproof(true)),
            (&[Kw::Not, Kw::Leakproof], RoutineOption::Leakproof(false)),
            (&[Kw::Window], RoutineOption::Window),
        ];
        if let Some(flag) = self.choice(flags) {
            return Ok(Some(flag));
        }
        Ok(Some(if self.take_kw(Kw::Cost) {
            RoutineOption::Cost(self.signed_number()?)
        } else if self.take_kw(Kw::Rows) {
            RoutineOption::Rows(self.signed_number()?)
        } else if self.take_kw(Kw::Parallel) {
            RoutineOption::Parallel(self.name()?)
        } else if self.take_kw(Kw::Support) {
            RoutineOption::Support(self.any_name()?)
        } else if self.take_kw(Kw::Transform) {
            RoutineOption::Transform(self.list(|parser| {
                parser.expect_kws(&[Kw::For, Kw::Type])?;
                parser.type_name()
            })?)
        } else if self.is_one_of(&[Kw::Set, Kw::Reset]) {
            RoutineOption::Set(self.set_or_reset()?)
        } else {
            return Ok(None);
        }))
    }

    fn signed_number(&mut self) -> SyntaxResult<f64> {
        let sign = if self.take_operator("-") { -1.0 } else { 1.0 };
        self.number_text()?.parse().map(|value: f64| sign * value).map_err(|_| self.unexpected())
    }

    /// `RETURN expression` or `BEGIN ATOMIC … END`, as the texts of equivalent statements.
    pub(crate) fn standard_body(&mut self) -> SyntaxResult<Vec<String>> {
        // `$1` in a body is a parameter of the routine, not of the statement that creates it.
        let parameter = self.parameter.take();
        let mut statements = Vec::new();
        if self.take_kws(&[Kw::Begin, Kw::Atomic]) {
            while !self.take_kw(Kw::End) {
                if !self.take(TokenKind::Semicolon) {
                    statements.push(self.nested(Self::body_statement)?);
                    self.expect(TokenKind::Semicolon)?;
                }
            }
        } else if self.is(Kw::Return) {
            statements.push(self.body_statement()?);
        } else {
            self.advance();
            return Err(self.unexpected());
        }
        self.parameter = parameter;
        Ok(statements)
    }

    fn body_statement(&mut self) -> SyntaxResult<String> {
        if self.take_kw(Kw::Return) {
            return Ok(format!("SELECT {}", self.source_expression()?.text));
        }
        let start = self.at();
        self.statement()?;
        Ok(self.text_from(start).to_owned())
    }

    /// `function_with_argtypes`, `aggregate_with_argtypes` or `operator_with_argtypes`, or the types of a cast.
    pub(crate) fn routine_reference(&mut self, kind: ObjectKind) -> SyntaxResult<ObjectReference> {
        let (name, signature) = match kind {
            ObjectKind::Cast => {
                let name = ObjectName::unqualified(Name::new("", self.at()));
                let (source, target) = self.cast_types()?;
                (name, Some(Signature::Cast { source, target }))
            }
            ObjectKind::Operator => (self.operator_object_name()?, Some(self.operand_types()?)),
            ObjectKind::Aggregate => {
                (self.routine_name()?, Some(Signature::Parameters(self.aggregate_parameters()?.0)))
            }
            _ => {
                let name = self.routine_name()?;
                let has_list = self.peek() == TokenKind::LeftParen;
                let parameters = has_list.then(|| self.possibly_empty_list(Self::parameter)).transpose()?;
                (name, parameters.map(Signature::Parameters))
            }
        };
        Ok(ObjectReference { kind, name, member: None, only: false, signature: signature.map(Box::new) })
    }

    /// ALTER FUNCTION, PROCEDURE, ROUTINE, AGGREGATE and OPERATOR.
    pub(crate) fn alter_routine(&mut self) -> SyntaxResult<Statement> {
        let kind = self.object_kind()?;
        let object = self.routine_reference(kind)?;
        if self.begins_generic_alter() {
            return self.alter_object(object, false);
        }
        if kind == ObjectKind::Operator && self.is(Kw::Set) {
            return Ok(self.skip_unsupported("ALTER OPERATOR ... SET"));
        }
        if self.is_one_of(&[Kw::No, Kw::Depends]) {
            return Ok(self.skip_unsupported("DEPENDS ON EXTENSION"));
        }
        let mut options = Vec::new();
        let has_options = !matches!(kind, ObjectKind::Aggregate | ObjectKind::Operator);
        while has_options && self.add_routine_option(&mut options, kind == ObjectKind::Procedure)? {}
        if options.is_empty() {
            return Err(self.unexpected());
        }
        self.take_kw(Kw::Restrict);
        Ok(ddl(Ddl::AlterRoutine { object, options }))
    }
}

fn invalid_definition(message: &str) -> SyntaxError {
    SyntaxError::new(sqlstate::INVALID_FUNCTION_DEFINITION, message)
}
