//! The name patterns of psql's `\d` commands: `*` and `?` are wildcards, a dot separates the schema, and double quotes
//! keep case and special characters.

/// Both parts are SQL literals that hold regular expressions.
#[derive(Debug, PartialEq, Eq)]
pub struct Pattern {
    pub schema: Option<String>,
    pub name: String,
}

impl Pattern {
    /// `None` for an empty text.
    pub fn parse(text: &str) -> Option<Pattern> {
        let (mut schema, mut regex, mut is_quoted) = (None, String::new(), false);
        let mut characters = text.chars().peekable();
        characters.peek()?;
        while let Some(character) = characters.next() {
            match character {
                '"' if is_quoted && characters.next_if_eq(&'"').is_some() => regex.push('"'),
                '"' => is_quoted = !is_quoted,
                '.' if !is_quoted => schema = Some(std::mem::take(&mut regex)),
                '*' if !is_quoted => regex.push_str(".*"),
                '?' if !is_quoted => regex.push('.'),
                _ if "\\^$.|?*+()[]{}".contains(character) => regex.extend(['\\', character]),
                _ if is_quoted => regex.push(character),
                _ => regex.push(character.to_ascii_lowercase()),
            }
        }
        Some(Pattern { schema: schema.as_deref().map(literal), name: literal(&regex) })
    }
}

fn literal(regex: &str) -> String {
    format!("E'^({})$'", regex.replace('\\', "\\\\").replace('\'', "''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_become_quoted_regular_expressions() {
        let parts = |text| Pattern::parse(text).map(|pattern| (pattern.schema.unwrap_or_default(), pattern.name));
        assert_eq!(parts(""), None);
        assert_eq!(parts("S?.Ord*"), Some(("E'^(s.)$'".into(), "E'^(ord.*)$'".into())));
        assert_eq!(parts(r#""It's"".*""#), Some((String::new(), r#"E'^(It''s"\\.\\*)$'"#.into())));
    }
}
