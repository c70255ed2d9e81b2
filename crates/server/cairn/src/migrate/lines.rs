//! Divides a definition into lines for a comparison. Layout is ignored, except within quotes, where it is part of a value
//! or of a function's body.

pub struct Line<'a> {
    pub text: &'a str,
    pub begins_in_quotes: bool,
    ends_in_quotes: bool,
}

impl<'a> Line<'a> {
    /// The line without its layout, unless it is only that. The separator at its end depends only on what follows it.
    pub fn content(&self) -> Option<&'a str> {
        let text = if self.begins_in_quotes { self.text } else { self.text.trim_start() };
        let text = if self.ends_in_quotes { text } else { text.trim_end().trim_end_matches([',', ';']) };
        (self.begins_in_quotes || !text.is_empty()).then_some(text)
    }
}

/// The literals of `sql` must conform to the standard.
pub fn split(sql: &str) -> Vec<Line<'_>> {
    let (mut lines, mut open) = (Vec::new(), None::<&str>);
    for text in sql.split('\n') {
        let (begins_in_quotes, mut rest) = (open.is_some(), text);
        while let Some(quote) = open.or_else(|| first_quote(rest))
            && let Some((_, after)) = rest.split_once(quote)
        {
            (open, rest) = (open.xor(Some(quote)), after);
        }
        lines.push(Line { text, begins_in_quotes, ends_in_quotes: open.is_some() });
    }
    lines
}

/// A dump quotes every name that has a dollar sign, and makes its tags of `_` and `X`.
fn first_quote(text: &str) -> Option<&str> {
    text.match_indices(['\'', '"', '$']).find_map(|(at, quote)| match quote {
        "$" => text[at + 1..]
            .trim_start_matches(['_', 'X'])
            .strip_prefix('$')
            .map(|after| &text[at..text.len() - after.len()]),
        _ => Some(quote),
    })
}
