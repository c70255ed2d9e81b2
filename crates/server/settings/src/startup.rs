//! The parameter `options` of a client's StartupMessage.

use sqlstate::{SqlError, SqlResult};

/// Parses the startup parameter `options`: `-c name=value`, `-cname=value` and `--name=value`, as on PostgreSQL's command
/// line. A backslash escapes the space or backslash that follows it.
pub fn parse_options(text: &str) -> SqlResult<Vec<(String, String)>> {
    let mut words: Vec<String> = Vec::new();
    let mut chars = text.chars().peekable();
    while let Some(&c) = chars.peek() {
        if c.is_whitespace() {
            chars.next();
            continue;
        }
        let mut word = String::new();
        while let Some(c) = chars.next_if(|c| !c.is_whitespace()) {
            word.push(if c == '\\' { chars.next().unwrap_or('\\') } else { c });
        }
        words.push(word);
    }
    let mut settings = Vec::new();
    let mut words = words.into_iter();
    while let Some(word) = words.next() {
        let (assignment, is_long) = match (word.strip_prefix("--"), word.strip_prefix("-c")) {
            (Some(long), _) => (long.to_owned(), true),
            (None, Some("")) => (words.next().unwrap_or_default(), false),
            (None, Some(short)) => (short.to_owned(), false),
            (None, None) => {
                return Err(SqlError::new(
                    sqlstate::SYNTAX_ERROR,
                    format!("invalid command-line argument for server process: {word}"),
                ));
            }
        };
        let Some((name, value)) = assignment.split_once('=') else {
            let form = if is_long { "--" } else { "-c " };
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, format!("{form}{assignment} requires a value")));
        };
        settings.push((name.replace('-', "_"), value.to_owned()));
    }
    Ok(settings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_of_the_startup_message() {
        let parse = |text| parse_options(text).map_err(|error| error.0.message);
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        assert_eq!(
            parse(r"-c statement_timeout=5s --search-path=a -cDateStyle=ISO,\ DMY").unwrap(),
            [pair("statement_timeout", "5s"), pair("search_path", "a"), pair("DateStyle", "ISO, DMY")]
        );
        assert_eq!(parse("").unwrap(), []);
        assert_eq!(parse("-c work_mem").unwrap_err(), "-c work_mem requires a value");
        assert!(parse("-x").is_err());
    }
}
