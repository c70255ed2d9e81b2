//! Removes passwords and other secrets from SQL text before it is logged or shown to another session.

use std::borrow::Cow;

use crate::{lexer, words};

const REDACTED: &str = "'[redacted]'";

/// Errors and views show a longer statement [abridged](abridge), because searching it for secrets takes too long.
pub const QUOTED_BYTES_MAX: usize = 1 << 20;

/// The first words of a statement. They end before its first string literal, so they hold no secret.
pub fn abridge(text: &str) -> String {
    let start = &text[..text.floor_char_boundary(200)];
    format!("{}...", &start[..start.find(['\'', '$']).unwrap_or(start.len())])
}

/// The text with every string literal and every value of an option replaced, if it [is sensitive](is_sensitive).
///
/// The test is deliberately coarse, because a password can be nested in a `DO` block or be an argument of `format`.
pub fn redact(text: &str) -> Cow<'_, str> {
    if !is_sensitive(text) {
        return text.into();
    }
    let Ok(tokens) = lexer::tokens(text) else {
        return format!("{}{REDACTED}", &text[..text.find(['\'', '$', '"']).unwrap_or(0)]).into();
    };
    let (mut redacted, mut copied) = (String::new(), 0);
    let values = words::positions(text, &tokens[..tokens.len() - 1]);
    for token in tokens.iter().filter(|token| token.is_string() || values.contains(&token.start)) {
        redacted.push_str(&text[copied..token.start as usize]);
        redacted.push_str(REDACTED);
        copied = token.end as usize;
    }
    (redacted + &text[copied..]).into()
}

/// True if the text has, even within literals, the words of a statement that takes a password or a key.
pub fn is_sensitive(text: &str) -> bool {
    let has_one_of = |wanted: &[&str]| {
        let mut words = text.split(|c: char| !c.is_alphanumeric() && c != '_');
        words.any(|word| wanted.iter().any(|wanted| word.eq_ignore_ascii_case(wanted)))
    };
    has_one_of(&["password"]) && has_one_of(&["create", "alter"]) && has_one_of(&["role", "user", "group"])
        || has_one_of(&["backup", "backups", "restore"]) && has_one_of(&["to", "from", "in"])
        || has_one_of(&["subscription"]) && has_one_of(&["connection"])
        || has_one_of(&["changefeed"])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_removed_at_any_depth() {
        assert_eq!(redact("ALTER ROLE ann PASSWORD 'a''b' LOGIN"), "ALTER ROLE ann PASSWORD '[redacted]' LOGIN");
        for text in [
            "create user ann password E'hunter2'",
            "create user ann password 'hun'\n'ter2'",
            "create user ann password $p$hunter2$p$",
            "create user ann password 'hunter2",
            "do $$ begin create role ann password 'hunter2'; end $$",
            "select run(format('alter role %I password %L', 'ann', 'hunter2'))",
            "backup to 's3://key:hunter2@bucket/path'",
            "create subscription s connection 'password=hunter2' publication p",
            "create changefeed for t into 'https://ann:hunter2@example.com'",
        ] {
            assert!(!redact(text).contains("ter2"), "{}", redact(text));
            assert!(!abridge(text).contains("ter2"), "{}", abridge(text));
        }
        for text in ["backup to 'x' with (passphrase = \"hunter2\")", "restore from 'x' with (passphrase = hunter2)"] {
            assert!(redact(text).ends_with("(passphrase = '[redacted]')"), "{}", redact(text));
        }
        assert_eq!(redact("alter user ann password hunter2"), "alter user ann password '[redacted]'");
    }

    #[test]
    fn other_statements_are_unchanged() {
        for text in ["create table users (password text default 'x')", "select 'https://example.com/a', 'b@c'"] {
            assert_eq!(redact(text), text);
        }
    }
}
