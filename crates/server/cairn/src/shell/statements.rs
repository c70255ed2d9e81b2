//! Splits lines of text into statements as psql does: at semicolons outside quotes, comments, parentheses and the bodies
//! of routines. A backslash outside them begins a command, which ends with its line.

use super::variables::Variables;

#[derive(Debug, PartialEq, Eq)]
pub enum Item {
    Statement(String),
    /// Without its backslash. An unfinished statement before it stays in the buffer.
    Command(String),
}

#[derive(Default)]
pub struct Statements {
    text: String,
    /// Bytes of `text` that were looked at.
    seen: usize,
    /// The variables whose values are being scanned, each from within the previous one.
    expansions: Vec<Expansion>,
    inside: Inside,
    parentheses: u32,
    /// There was something other than space and comments.
    has_code: bool,
    /// There was a block comment, which psql takes for an empty statement.
    has_block_comment: bool,
    /// The last semicolon ended an empty statement.
    follows_empty_statement: bool,
    /// The last word was BEGIN.
    follows_begin: bool,
    /// Open `BEGIN ATOMIC` bodies of routines, and the CASE expressions within them. END closes both.
    blocks: u32,
}

struct Expansion {
    /// The text that the value has replaced, such as `:name`.
    reference: String,
    /// Bytes of the text after the value.
    following: usize,
}

#[derive(Default)]
enum Inside {
    #[default]
    Code,
    LineComment,
    /// How deep: comments nest.
    Comment(u32),
    Quotes {
        quote: char,
        backslashes: bool,
    },
    Dollars(String),
}

impl Statements {
    /// Whole lines, with the end of each.
    pub fn push(&mut self, lines: &str) {
        self.expansions.clear();
        self.text.push_str(lines);
    }

    /// The first statement or command that is complete.
    pub fn next(&mut self, variables: &Variables) -> Option<Item> {
        while self.seen < self.text.len() {
            let is_code = matches!(self.inside, Inside::Code);
            if is_code && self.substitute(variables) {
                continue;
            }
            if is_code && self.text[self.seen..].starts_with('\\') {
                let end = self.text[self.seen..].find('\n').map_or(self.text.len(), |length| self.seen + length);
                return Some(Item::Command(self.text.drain(self.seen..end).skip(1).collect()));
            }
            let is_end =
                is_code && self.parentheses == 0 && self.blocks == 0 && self.text[self.seen..].starts_with(';');
            let length = self.step();
            self.seen += length;
            if is_end {
                match self.take() {
                    Some(statement) => return Some(Item::Statement(statement)),
                    None => self.follows_empty_statement = true,
                }
            }
        }
        None
    }

    /// True if no statement or comment is open.
    pub fn is_empty(&self) -> bool {
        !self.has_code && matches!(self.inside, Inside::Code)
    }

    /// True if the last statement that was completed is empty, and nothing has been taken since.
    pub fn follows_empty_statement(&self) -> bool {
        self.follows_empty_statement
    }

    /// True if something other than space follows the last statement or command.
    pub fn has_unscanned_text(&self) -> bool {
        !self.text[self.seen..].trim().is_empty()
    }

    /// Removes the text that has been scanned. `None` if it has no statement. An unterminated comment counts as one,
    /// so that the server reports it.
    pub fn take(&mut self) -> Option<String> {
        let (after, expansions) = (self.text.split_off(self.seen), std::mem::take(&mut self.expansions));
        let before = std::mem::replace(self, Statements { text: after, expansions, ..Statements::default() });
        (before.has_code || matches!(before.inside, Inside::Comment(_))).then_some(before.text)
    }

    /// Like [`Statements::take`], but an empty statement counts too. Its text is empty.
    pub fn take_even_empty(&mut self) -> Option<String> {
        let has_empty_statement = self.has_block_comment || self.follows_empty_statement;
        self.take().or_else(|| has_empty_statement.then(String::new))
    }

    /// Replaces the next token by its value if it is a variable. As in psql, a value may name other variables, but not
    /// the one that it comes from.
    fn substitute(&mut self, variables: &Variables) -> bool {
        let remaining = self.text.len() - self.seen;
        self.expansions.retain(|outer| outer.following < remaining);
        let end = self.text.len() - self.expansions.last().map_or(0, |outer| outer.following);
        let Some((length, value)) = variables.reference(&self.text[self.seen..end]) else { return false };
        let reference = self.text[self.seen..self.seen + length].to_owned();
        if self.expansions.iter().any(|outer| outer.reference == reference) {
            return false;
        }
        self.text.replace_range(self.seen..self.seen + length, &value);
        self.expansions.push(Expansion { reference, following: remaining - length });
        true
    }

    /// Consumes the next token, and returns its length in bytes.
    fn step(&mut self) -> usize {
        let rest = &self.text[self.seen..];
        let first = rest.chars().next().unwrap_or_default();
        let one = first.len_utf8();
        match &mut self.inside {
            Inside::Code => return self.step_code(),
            Inside::LineComment if matches!(first, '\n' | '\r') => self.inside = Inside::Code,
            Inside::Comment(depth) if rest.starts_with("*/") => {
                *depth -= 1;
                if *depth == 0 {
                    self.inside = Inside::Code;
                }
                return 2;
            }
            Inside::Comment(depth) if rest.starts_with("/*") => {
                *depth += 1;
                return 2;
            }
            Inside::Quotes { backslashes: true, .. } if first == '\\' => {
                return one + rest[one..].chars().next().map_or(0, char::len_utf8);
            }
            Inside::Quotes { quote, .. } if first == *quote => {
                if rest[one..].starts_with(first) {
                    return 2;
                }
                self.inside = Inside::Code;
            }
            Inside::Dollars(tag) if rest.starts_with(tag.as_str()) => {
                let end = tag.len();
                self.inside = Inside::Code;
                return end;
            }
            Inside::LineComment | Inside::Comment(_) | Inside::Quotes { .. } | Inside::Dollars(_) => {}
        }
        one
    }

    fn step_code(&mut self) -> usize {
        let rest = &self.text[self.seen..];
        let first = rest.chars().next().unwrap_or_default();
        if rest.starts_with("--") {
            self.inside = Inside::LineComment;
            return 2;
        }
        if rest.starts_with("/*") {
            (self.inside, self.has_block_comment) = (Inside::Comment(1), true);
            return 2;
        }
        self.has_code |= !first.is_ascii_whitespace() && first != ';';
        if rest.starts_with("::") {
            return 2;
        }
        if let Some(tag) = dollar_tag(rest) {
            let end = tag.len();
            self.inside = Inside::Dollars(tag.to_owned());
            return end;
        }
        if is_of_a_word(first) {
            return self.step_word();
        }
        match first {
            '\'' | '"' => self.inside = Inside::Quotes { quote: first, backslashes: false },
            '(' => self.parentheses += 1,
            ')' => self.parentheses = self.parentheses.saturating_sub(1),
            _ => {}
        }
        first.len_utf8()
    }

    fn step_word(&mut self) -> usize {
        let rest = &self.text[self.seen..];
        let end = rest.find(|character| !is_of_a_word(character) && character != '$').unwrap_or(rest.len());
        if rest[..end].eq_ignore_ascii_case("e") && rest[end..].starts_with('\'') {
            self.inside = Inside::Quotes { quote: '\'', backslashes: true };
            return end + 1;
        }
        let is = |keyword: &str| self.parentheses == 0 && rest[..end].eq_ignore_ascii_case(keyword);
        if is("atomic") && self.follows_begin || is("case") && self.blocks > 0 {
            self.blocks += 1;
        } else if is("end") {
            self.blocks = self.blocks.saturating_sub(1);
        }
        self.follows_begin = is("begin");
        end
    }
}

/// As in PostgreSQL, every character outside ASCII counts as a letter.
fn is_of_a_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_' || !character.is_ascii()
}

/// `$$` or `$tag$`.
fn dollar_tag(text: &str) -> Option<&str> {
    let end = text.strip_prefix('$')?.find('$')?;
    let tag = &text[..end + 2];
    let name = &tag[1..=end];
    (name.chars().all(is_of_a_word) && !name.starts_with(|first: char| first.is_ascii_digit())).then_some(tag)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cut(text: &str) -> Vec<String> {
        let mut statements = Statements::default();
        let mut cut = Vec::new();
        for line in text.split_inclusive('\n') {
            statements.push(line);
            cut.extend(std::iter::from_fn(|| statements.next(&Variables::default())).map(|item| match item {
                Item::Statement(statement) => statement.trim().to_owned(),
                Item::Command(command) => format!("[{command}]"),
            }));
        }
        cut.extend(statements.take().map(|last| format!("{}…", last.trim())));
        cut
    }

    #[test]
    fn a_backslash_outside_quotes_begins_a_command() {
        assert_eq!(
            cut("select '\\x'; \\d a;\nselect \\x on\n2;"),
            ["select '\\x';", "[d a;]", "[x on]", "select \n2;"]
        );
    }

    #[test]
    fn statements_end_at_a_semicolon_outside_quotes() {
        for text in [
            "select ';';",
            "select $$;$$;",
            "select $a$ ; $$ ; $a$;",
            "select e'it\\'s;';",
            "select 'it''s;', \"a;b\";",
            "select 1 -- ;\n;",
            "select /* ; /* ; */ ; */ 1;",
            "create rule r as on insert to t do (select 1; select 2);",
            "select a$b$ from t;",
            "create function f() returns int begin atomic select case when true then 1 end; select 2; end;",
            "create function f() returns int begin atomic select max(t.end) from t; end;",
            "create function f() returns int begin atomic select max(t.case) from t; end;",
            "select $€$ ; $€$ as €$$;",
            "select 'a\n;\nb';",
        ] {
            assert_eq!(cut(text), [text]);
        }
        assert_eq!(cut("select 1; select 2;\nselect 3"), ["select 1;", "select 2;", "select 3…"]);
        assert_eq!(cut("-- one\rselect 1;\r-- two\r"), ["-- one\rselect 1;"]);
        assert_eq!(cut("select 1; /* open\nselect 2;"), ["select 1;", "/* open\nselect 2;…"]);
        assert_eq!(cut("select 1;; -- done\n /* ; */ ;"), ["select 1;"]);
        for open in ["select 1", "select ';", "select 1 -- ;", "select /* ;", "select $a$ ; $a$", "select (1;"] {
            assert_eq!(cut(open), [format!("{open}…")]);
        }
    }
}
