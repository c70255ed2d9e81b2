//! Splits a JSON array into its elements, one at a time, so that the array may have any size.

use crate::Error;
use crate::source::{Lines, RECORD_BYTES_MAX};

/// The first three characters of a file apart from white space. `[]` is therefore a whole file.
pub(crate) fn opening(mut lines: Lines) -> Result<String, Error> {
    std::iter::from_fn(|| next_token(&mut lines).transpose()).take(3).collect()
}

pub(crate) fn next_token(lines: &mut Lines) -> Result<Option<char>, Error> {
    loop {
        match lines.next_char()? {
            Some(letter) if letter.is_ascii_whitespace() => {}
            token => return Ok(token),
        }
    }
}

pub(crate) struct Elements {
    lines: Lines,
    count: u64,
    is_closed: bool,
    /// The array is the member `features` of a FeatureCollection.
    is_in_object: bool,
    /// The reference system that such a collection names after its features.
    pub late_srid: Option<u32>,
}

impl Elements {
    /// The file begins with a bracket.
    pub fn new(mut lines: Lines) -> Result<Elements, Error> {
        next_token(&mut lines).map(|_| Elements {
            lines,
            count: 0,
            is_closed: false,
            is_in_object: false,
            late_srid: None,
        })
    }

    /// The bracket has been read.
    pub fn within_object(lines: Lines) -> Elements {
        Elements { lines, count: 0, is_closed: false, is_in_object: true, late_srid: None }
    }

    /// The line and the text of the next element. Where the elements share lines, their position serves as the line.
    pub fn next_element(&mut self) -> Result<Option<(u64, String)>, Error> {
        if self.is_closed && std::mem::take(&mut self.is_in_object) {
            self.late_srid = crate::features::read_tail(&mut self.lines)?;
            return Ok(None);
        }
        let mut next = next_token(&mut self.lines)?;
        let line = (self.lines.number + 1).max(self.count + 1);
        let problem = |what: &str| Err(Error::Unreadable(format!("line {line}: {what}")));
        match (self.is_closed, next) {
            (true, None) => return Ok(None),
            (true, Some(_)) => return problem("text follows the end of the JSON array"),
            (false, _) => {}
        }
        let (mut text, mut depth, mut is_in_string, mut is_escaped) = (String::new(), 0_usize, false, false);
        loop {
            let Some(letter) = next else { return problem("the JSON array is not closed") };
            match letter {
                _ if is_escaped => is_escaped = false,
                '\\' if is_in_string => is_escaped = true,
                '"' => is_in_string = !is_in_string,
                _ if is_in_string => {}
                ',' | ']' if depth == 0 => break,
                '{' | '[' => depth += 1,
                '}' | ']' => depth = depth.saturating_sub(1),
                _ => {}
            }
            if text.len() > RECORD_BYTES_MAX {
                return problem("an element of the JSON array is longer than 64 MiB");
            }
            text.push(letter);
            next = self.lines.next_char()?;
        }
        (self.count, self.is_closed) = (self.count + 1, next == Some(']'));
        text.truncate(text.trim_ascii_end().len());
        if text.is_empty() && self.is_closed { self.next_element() } else { Ok(Some((line, text))) }
    }
}
