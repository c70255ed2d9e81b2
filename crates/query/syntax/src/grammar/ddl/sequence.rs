//! Grammar of sequences and their options.

use super::ddl;
use crate::SyntaxResult;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;

impl Parser<'_> {
    pub(crate) fn create_sequence(&mut self, persistence: Persistence) -> SyntaxResult<Ddl> {
        self.expect_kw(Kw::Sequence)?;
        let if_not_exists = self.if_not_exists();
        let name = self.object_name()?;
        Ok(Ddl::CreateSequence(CreateSequence { name, if_not_exists, persistence, options: self.sequence_options()? }))
    }

    pub(crate) fn alter_sequence(&mut self) -> SyntaxResult<Statement> {
        self.expect_kw(Kw::Sequence)?;
        let if_exists = self.if_exists();
        let name = self.object_name()?;
        if self.is_one_of(&[Kw::Rename, Kw::Owner]) || self.is(Kw::Set) {
            return self.alter_object(ObjectReference::new(ObjectKind::Sequence, name), if_exists);
        }
        let options = self.sequence_options()?;
        if options.is_empty() {
            return Err(self.unexpected());
        }
        Ok(ddl(Ddl::AlterSequence { name, if_exists, options }))
    }

    pub(crate) fn parenthesized_sequence_options(&mut self) -> SyntaxResult<Vec<SequenceOption>> {
        if !self.take(TokenKind::LeftParen) {
            return Ok(Vec::new());
        }
        let options = self.sequence_options()?;
        self.expect(TokenKind::RightParen)?;
        Ok(options)
    }

    pub(crate) fn sequence_options(&mut self) -> SyntaxResult<Vec<SequenceOption>> {
        let mut options = Vec::new();
        while let Some(option) = self.sequence_option()? {
            options.push(option);
        }
        Ok(options)
    }

    pub(crate) fn sequence_option(&mut self) -> SyntaxResult<Option<SequenceOption>> {
        let TokenKind::Keyword(keyword) = self.peek() else { return Ok(None) };
        let mark = self.mark();
        self.advance();
        let option = match keyword {
            Kw::As => SequenceOption::As(self.simple_type()?),
            Kw::Increment => {
                self.take_kw(Kw::By);
                SequenceOption::Increment(self.signed_integer()?)
            }
            Kw::Minvalue => SequenceOption::MinValue(Some(self.signed_integer()?)),
            Kw::Maxvalue => SequenceOption::MaxValue(Some(self.signed_integer()?)),
            Kw::No if self.take_kw(Kw::Minvalue) => SequenceOption::MinValue(None),
            Kw::No if self.take_kw(Kw::Maxvalue) => SequenceOption::MaxValue(None),
            Kw::No if self.take_kw(Kw::Cycle) => SequenceOption::Cycle(false),
            Kw::Cycle => SequenceOption::Cycle(true),
            Kw::Start => {
                self.take_kw(Kw::With);
                SequenceOption::Start(self.signed_integer()?)
            }
            Kw::Restart => {
                let with = self.take_kw(Kw::With);
                let numbered =
                    with || self.peek() == TokenKind::Integer || self.is_operator("-") || self.is_operator("+");
                SequenceOption::Restart(if numbered { Some(self.signed_integer()?) } else { None })
            }
            Kw::Cache => SequenceOption::Cache(self.signed_integer()?),
            Kw::Owned => {
                self.expect_kw(Kw::By)?;
                SequenceOption::OwnedBy(self.owner_column()?)
            }
            Kw::Sequence if self.take_kw(Kw::Name) => SequenceOption::SequenceName(self.object_name()?),
            Kw::Logged => SequenceOption::Logged(true),
            Kw::Unlogged => SequenceOption::Logged(false),
            _ => {
                self.back_to(mark);
                return Ok(None);
            }
        };
        Ok(Some(option))
    }

    fn owner_column(&mut self) -> SyntaxResult<Option<(ObjectName, Name)>> {
        if self.take_kw(Kw::None) {
            return Ok(None);
        }
        let at = self.at();
        let mut names = self.any_name()?;
        let column = names.pop();
        match column {
            Some(column) if !names.is_empty() => Ok(Some((self.object_name_from(names)?, column))),
            _ => {
                let hint = "Specify OWNED BY table.column or OWNED BY NONE.";
                Err(self.error_at("invalid OWNED BY option", at).with_hint(hint))
            }
        }
    }
}
