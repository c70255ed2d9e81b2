//! The commands of a replication connection, which have a grammar of their own.

use sqlstate::{SqlError, SqlResult};

use super::plugin::{PluginOptions, flag};
use super::slots::{NewSlot, SlotFlags};
use crate::Lsn;

#[derive(Debug, PartialEq, Eq)]
pub enum Command {
    IdentifySystem,
    CreateSlot { slot: NewSlot, snapshot: SnapshotAction },
    AlterSlot { name: String, flags: SlotFlags },
    DropSlot { name: String, wait: bool },
    Start { slot: String, start: Lsn, options: PluginOptions },
}

/// What happens to the snapshot at which a new slot begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotAction {
    /// Other sessions can import it until the next command.
    Export,
    /// The session's transaction reads at it.
    Use,
    Nothing,
}

impl Command {
    /// `None` if the text is SQL.
    pub fn parse(text: &str) -> Option<SqlResult<Command>> {
        let mut parser = Parser { rest: text };
        let command = match parser.word()?.to_ascii_uppercase().as_str() {
            "IDENTIFY_SYSTEM" => Ok(Command::IdentifySystem),
            "CREATE_REPLICATION_SLOT" => parser.create_slot(),
            "ALTER_REPLICATION_SLOT" => parser.alter_slot(),
            "DROP_REPLICATION_SLOT" => {
                parser.name().map(|name| Command::DropSlot { name, wait: parser.keyword("WAIT") })
            }
            "START_REPLICATION" => parser.start(),
            "BASE_BACKUP" | "TIMELINE_HISTORY" | "READ_REPLICATION_SLOT" | "UPLOAD_MANIFEST" => {
                Err(Command::physical())
            }
            _ => return None,
        };
        parser.symbol(';');
        Some(command.and_then(|command| if parser.rest.trim().is_empty() { Ok(command) } else { Err(syntax_error()) }))
    }

    /// The error for anything that needs PostgreSQL's write-ahead log.
    pub fn physical() -> SqlError {
        SqlError::not_supported("physical replication").with_hint("Use logical replication, with replication=database.")
    }

    pub fn tag(&self) -> &'static str {
        match self {
            Command::IdentifySystem => "IDENTIFY_SYSTEM",
            Command::CreateSlot { .. } => "CREATE_REPLICATION_SLOT",
            Command::AlterSlot { .. } => "ALTER_REPLICATION_SLOT",
            Command::DropSlot { .. } => "DROP_REPLICATION_SLOT",
            Command::Start { .. } => "START_REPLICATION",
        }
    }
}

fn syntax_error() -> SqlError {
    SqlError::new(sqlstate::SYNTAX_ERROR, "syntax error")
}

fn redundant_options() -> SqlError {
    SqlError::new(sqlstate::SYNTAX_ERROR, "conflicting or redundant options")
}

/// Applies an option that both CREATE_REPLICATION_SLOT and ALTER_REPLICATION_SLOT take. Returns false for another one.
fn set_flag(flags: &mut SlotFlags, name: &str, value: Option<&str>) -> SqlResult<bool> {
    let field = match name {
        "two_phase" => &mut flags.two_phase,
        "failover" => &mut flags.failover,
        _ => return Ok(false),
    };
    let not_boolean = || SqlError::new(sqlstate::SYNTAX_ERROR, format!("{name} requires a Boolean value"));
    match field.replace(flag(value).ok_or_else(not_boolean)?) {
        Some(_) => Err(redundant_options()),
        None => Ok(true),
    }
}

struct Parser<'a> {
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn create_slot(&mut self) -> SqlResult<Command> {
        let (name, is_temporary) = (self.name()?, self.keyword("TEMPORARY"));
        if !self.keyword("LOGICAL") {
            return Err(if self.keyword("PHYSICAL") { Command::physical() } else { syntax_error() });
        }
        let mut slot = NewSlot { name, plugin: self.name()?, is_temporary, flags: SlotFlags::default() };
        let (mut options, mut snapshot) = (self.options()?, None);
        options.extend(std::iter::from_fn(|| self.word()).map(|word| (word.to_ascii_lowercase(), None)));
        for (name, value) in options {
            if set_flag(&mut slot.flags, &name, value.as_deref())? {
                continue;
            }
            let action = match (name.as_str(), value.as_deref()) {
                ("export_snapshot", None) | ("snapshot", Some("export")) => SnapshotAction::Export,
                ("use_snapshot", None) | ("snapshot", Some("use")) => SnapshotAction::Use,
                ("noexport_snapshot", None) | ("snapshot", Some("nothing")) => SnapshotAction::Nothing,
                _ => {
                    let message = format!("unrecognized name or value of CREATE_REPLICATION_SLOT option \"{name}\"");
                    return Err(SqlError::invalid_parameter(message));
                }
            };
            if snapshot.replace(action).is_some() {
                return Err(redundant_options());
            }
        }
        Ok(Command::CreateSlot { slot, snapshot: snapshot.unwrap_or(SnapshotAction::Export) })
    }

    fn alter_slot(&mut self) -> SqlResult<Command> {
        let (name, options, mut flags) = (self.name()?, self.options()?, SlotFlags::default());
        for (option, value) in &options {
            if !set_flag(&mut flags, option, value.as_deref())? {
                return Err(SqlError::invalid_parameter(format!("unrecognized option: {option}")));
            }
        }
        if options.is_empty() { Err(syntax_error()) } else { Ok(Command::AlterSlot { name, flags }) }
    }

    fn start(&mut self) -> SqlResult<Command> {
        let slot = if self.keyword("SLOT") { Some(self.name()?) } else { None };
        let Some(slot) = slot.filter(|_| self.keyword("LOGICAL")) else { return Err(Command::physical()) };
        let start = self.word().and_then(Lsn::parse).ok_or_else(syntax_error)?;
        Ok(Command::Start { slot, start, options: self.options()? })
    }

    /// `(name [value], …)`, or nothing.
    fn options(&mut self) -> SqlResult<PluginOptions> {
        let mut options = Vec::new();
        let mut continues = self.symbol('(');
        while continues {
            let name = self.name()?;
            options.push((name, self.quoted('\'')?.or_else(|| self.word().map(str::to_ascii_lowercase))));
            continues = self.symbol(',');
            if !continues && !self.symbol(')') {
                return Err(syntax_error());
            }
        }
        Ok(options)
    }

    fn name(&mut self) -> SqlResult<String> {
        self.quoted('"')?.or_else(|| self.word().map(str::to_ascii_lowercase)).ok_or_else(syntax_error)
    }

    /// An identifier, a number or an LSN.
    fn word(&mut self) -> Option<&'a str> {
        let text = self.rest.trim_start();
        let end = text.find(|c: char| !c.is_alphanumeric() && !matches!(c, '_' | '$' | '/')).unwrap_or(text.len());
        self.rest = &text[end..];
        Some(&text[..end]).filter(|word| !word.is_empty())
    }

    fn keyword(&mut self, keyword: &str) -> bool {
        let before = self.rest;
        let found = self.word().is_some_and(|word| word.eq_ignore_ascii_case(keyword));
        self.rest = if found { self.rest } else { before };
        found
    }

    fn symbol(&mut self, symbol: char) -> bool {
        self.rest.trim_start().strip_prefix(symbol).map(|rest| self.rest = rest).is_some()
    }

    /// A text in quotes, within which a doubled quote stands for one.
    fn quoted(&mut self, quote: char) -> SqlResult<Option<String>> {
        if !self.symbol(quote) {
            return Ok(None);
        }
        let mut text = String::new();
        loop {
            let unterminated = || SqlError::new(sqlstate::SYNTAX_ERROR, "unterminated quoted string");
            let (part, rest) = self.rest.split_once(quote).ok_or_else(unterminated)?;
            text.push_str(part);
            self.rest = rest.strip_prefix(quote).unwrap_or(rest);
            if !rest.starts_with(quote) {
                return Ok(Some(text));
            }
            text.push(quote);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_told_from_sql() {
        let start = Command::parse(r#"START_REPLICATION SLOT "a""b" LOGICAL 1/A ("x" 'it''s', Y);"#);
        let options = vec![("x".to_owned(), Some("it's".to_owned())), ("y".to_owned(), None)];
        assert_eq!(start, Some(Ok(Command::Start { slot: "a\"b".to_owned(), start: Lsn(1 << 32 | 10), options })));
        for text in
            ["CREATE_REPLICATION_SLOT s LOGICAL p USE_SNAPSHOT", "CREATE_REPLICATION_SLOT s LOGICAL p (SNAPSHOT 'use')"]
        {
            assert!(matches!(
                Command::parse(text),
                Some(Ok(Command::CreateSlot { snapshot: SnapshotAction::Use, .. }))
            ));
        }
        for text in ["DROP_REPLICATION_SLOT", "IDENTIFY_SYSTEM now", "START_REPLICATION SLOT s LOGICAL 0/0 (a 'b"] {
            assert_eq!(Command::parse(text).unwrap().unwrap_err().state(), sqlstate::SYNTAX_ERROR, "{text}");
        }
        assert_eq!(["", "(SELECT 1)", "START TRANSACTION"].map(Command::parse), [None, None, None]);
    }
}
