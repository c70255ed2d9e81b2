//! Grammar of DDL. This file dispatches CREATE and ALTER by the kind of object.

mod alter_table;
mod constraint;
mod database;
mod definition;
mod event_trigger;
mod grant;
mod index;
mod object;
mod partition;
mod policy;
mod publication;
mod role;
mod routine;
mod sequence;
mod statistics;
mod subscription;
mod table;
mod text_search;
mod trigger;
mod user_type;
mod view;

use crate::SyntaxResult;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;

impl Parser<'_> {
    pub(crate) fn create(&mut self) -> SyntaxResult<Statement> {
        self.expect_kw(Kw::Create)?;
        if self.is_word("changefeed") {
            return self.create_changefeed().map(|job| Statement::Utility(Box::new(Utility::Job(job))));
        }
        let or_replace = self.take_kws(&[Kw::Or, Kw::Replace]);
        let persistence = self.persistence();
        let unique = self.take_kw(Kw::Unique);
        let TokenKind::Keyword(keyword) = self.peek() else { return Err(self.unexpected()) };
        let is_relation = matches!(keyword, Kw::Table | Kw::View | Kw::Recursive | Kw::Materialized | Kw::Sequence);
        if persistence != Persistence::Permanent && !is_relation || or_replace && !is_replaceable(keyword) {
            return Err(self.unexpected());
        }
        match keyword {
            Kw::Index => self.create_index(unique).map(ddl),
            _ if unique => Err(self.unexpected()),
            Kw::Table => self.create_table(persistence),
            Kw::View | Kw::Recursive => self.create_view(or_replace, persistence).map(ddl),
            Kw::Materialized => self.create_materialized_view(persistence).map(ddl),
            Kw::Sequence => self.create_sequence(persistence).map(ddl),
            Kw::Schema => self.create_schema().map(ddl),
            Kw::Database => self.create_database().map(ddl),
            Kw::Role | Kw::User if !self.is_at(1, Kw::Mapping) => self.create_role(keyword == Kw::User).map(ddl),
            Kw::Group => self.create_role(false).map(ddl),
            Kw::Extension => self.create_extension().map(ddl),
            Kw::Type => self.create_type(),
            Kw::Domain => self.create_domain().map(ddl),
            Kw::Function | Kw::Procedure => self.create_routine(or_replace).map(ddl),
            Kw::Aggregate => self.create_aggregate(or_replace).map(ddl),
            Kw::Trigger | Kw::Constraint => self.create_trigger(or_replace).map(ddl),
            Kw::Operator if !self.is_one_of_at(1, &[Kw::Class, Kw::Family]) => self.create_operator().map(ddl),
            Kw::Cast => self.create_cast().map(ddl),
            Kw::Collation => self.create_collation().map(ddl),
            Kw::Statistics => self.create_statistics(),
            Kw::Policy => self.create_policy(),
            Kw::Event => self.create_event_trigger().map(ddl),
            Kw::Text => self.create_text_search().map(ddl),
            Kw::Publication => self.create_publication().map(ddl),
            Kw::Subscription => self.create_subscription().map(ddl),
            Kw::Language | Kw::Trusted | Kw::Procedural => self.create_language(or_replace),
            _ => self.create_other(keyword),
        }
    }

    pub(crate) fn persistence(&mut self) -> Persistence {
        let _ = self.take_kw(Kw::Global) || self.take_kw(Kw::Local);
        if self.take_kw(Kw::Temporary) || self.take_kw(Kw::Temp) {
            Persistence::Temporary
        } else if self.take_kw(Kw::Unlogged) {
            Persistence::Unlogged
        } else {
            Persistence::Permanent
        }
    }

    /// Recognises the unsupported forms of CREATE by their first keyword.
    fn create_other(&mut self, keyword: Kw) -> SyntaxResult<Statement> {
        let what = match keyword {
            Kw::Rule => "CREATE RULE",
            Kw::Conversion | Kw::Default => "CREATE CONVERSION",
            Kw::Operator => "CREATE OPERATOR CLASS or FAMILY",
            Kw::Tablespace => "CREATE TABLESPACE",
            Kw::Access => "CREATE ACCESS METHOD",
            Kw::Server => "CREATE SERVER",
            Kw::Foreign if self.is_at(1, Kw::Data) => "CREATE FOREIGN DATA WRAPPER",
            Kw::Foreign => "CREATE FOREIGN TABLE",
            Kw::User => "CREATE USER MAPPING",
            Kw::Transform => "CREATE TRANSFORM",
            Kw::Assertion => "CREATE ASSERTION",
            _ => return Err(self.unexpected()),
        };
        Ok(self.skip_unsupported(what))
    }

    pub(crate) fn alter(&mut self) -> SyntaxResult<Statement> {
        self.expect_kw(Kw::Alter)?;
        if self.is_word("changefeed") {
            return self.alter_changefeed().map(|job| Statement::Utility(Box::new(Utility::Job(job))));
        }
        let TokenKind::Keyword(keyword) = self.peek() else { return Err(self.unexpected()) };
        match keyword {
            Kw::System => {
                self.advance();
                Ok(Statement::Utility(Box::new(Utility::AlterSystem(self.set_or_reset()?))))
            }
            Kw::Table | Kw::Index | Kw::View | Kw::Materialized => self.alter_relation(),
            Kw::Range => self.alter_range(),
            Kw::Foreign if self.is_at(1, Kw::Table) => self.alter_relation(),
            Kw::Sequence => self.alter_sequence(),
            Kw::Database => self.alter_database(),
            Kw::Role | Kw::User | Kw::Group if !self.is_at(1, Kw::Mapping) => self.alter_role(),
            Kw::Schema => self.alter_named(ObjectKind::Schema),
            Kw::Type => self.alter_type(),
            Kw::Domain => self.alter_domain(),
            Kw::Default => self.alter_default_privileges(),
            Kw::Function | Kw::Procedure | Kw::Aggregate | Kw::Routine => self.alter_routine(),
            Kw::Operator if !self.is_one_of_at(1, &[Kw::Class, Kw::Family]) => self.alter_routine(),
            Kw::Trigger => self.alter_trigger(),
            Kw::Collation => self.alter_collation(),
            Kw::Statistics => self.alter_statistics(),
            Kw::Extension => self.alter_extension(),
            Kw::Policy => self.alter_policy(),
            Kw::Publication => self.alter_publication(),
            Kw::Subscription => self.alter_subscription(),
            Kw::Text => self.alter_text_search(),
            Kw::Event => self.alter_event_trigger(),
            Kw::Large => {
                let object = self.object_reference()?;
                if self.is(Kw::Owner) { self.alter_object(object, false) } else { Err(self.unexpected()) }
            }
            Kw::Rule
            | Kw::Conversion
            | Kw::Operator
            | Kw::Language
            | Kw::Procedural
            | Kw::Tablespace
            | Kw::Server
            | Kw::Foreign
            | Kw::User => {
                let what = format!("ALTER {}", keyword.text().to_uppercase());
                Ok(self.skip_unsupported(what))
            }
            _ => Err(self.unexpected()),
        }
    }

    /// `ALTER RANGE 7 MOVE LEADER TO 2`: the ids are those of `cairn.ranges` and `cairn.nodes`.
    fn alter_range(&mut self) -> SyntaxResult<Statement> {
        self.advance();
        let range = self.signed_integer()?;
        self.expect_kw(Kw::Move)?;
        if !self.is_word("leader") {
            return Err(self.unexpected());
        }
        self.advance();
        self.expect_kw(Kw::To)?;
        let node = self.signed_integer()?;
        Ok(Statement::Utility(Box::new(Utility::MoveLeader { range, node })))
    }
}

fn ddl(ddl: Ddl) -> Statement {
    Statement::Ddl(Box::new(ddl))
}

/// Whether `CREATE OR REPLACE` may precede the keyword.
fn is_replaceable(keyword: Kw) -> bool {
    use Kw::*;
    matches!(
        keyword,
        View | Recursive
            | Function
            | Procedure
            | Aggregate
            | Trigger
            | Constraint
            | Rule
            | Language
            | Trusted
            | Procedural
            | Transform
    )
}

/// Whether objects of this kind are identified by a [`Signature`].
fn has_signature(kind: ObjectKind) -> bool {
    use ObjectKind::*;
    matches!(kind, Function | Procedure | Routine | Aggregate | Operator | Cast)
}
