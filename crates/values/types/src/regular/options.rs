//! The options of a pattern: from a function's flags, and from the pattern's own prefixes.

use super::reason::Reason;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub(super) enum Flavor {
    /// PostgreSQL's own syntax.
    #[default]
    Advanced,
    /// POSIX extended syntax.
    Extended,
    /// POSIX basic syntax.
    Basic,
    /// Every character stands for itself.
    Literal,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Options {
    pub(super) flavor: Flavor,
    pub(super) case_insensitive: bool,
    /// `.` and negated brackets do not match a newline.
    pub(super) newline_stops: bool,
    /// `^` and `$` match around newlines.
    pub(super) newline_anchors: bool,
    /// White space and comments in the pattern are ignored.
    pub(super) expanded: bool,
    /// Only ASCII characters belong to classes and have a case, as under the collation "C".
    pub(super) is_ascii: bool,
}

impl Options {
    pub fn ignoring_case(case_insensitive: bool) -> Options {
        Options { case_insensitive, ..Options::default() }
    }

    pub fn under(self, collation: crate::Collation) -> Options {
        Options { is_ascii: collation.is_ascii(), ..self }
    }

    /// Applies a letter of a function's flags; false if it is not an option.
    pub fn apply_flag(&mut self, letter: char) -> bool {
        // In PostgreSQL the flag `e` selects the basic syntax, unlike the embedded option.
        self.apply(if letter == 'e' { 'b' } else { letter })
    }

    fn apply(&mut self, letter: char) -> bool {
        match letter {
            'b' => self.flavor = Flavor::Basic,
            'e' => self.flavor = Flavor::Extended,
            'q' => self.flavor = Flavor::Literal,
            'i' | 'c' => self.case_insensitive = letter == 'i',
            'x' | 't' => self.expanded = letter == 'x',
            'n' | 'm' => (self.newline_stops, self.newline_anchors) = (true, true),
            's' => (self.newline_stops, self.newline_anchors) = (false, false),
            'p' => (self.newline_stops, self.newline_anchors) = (true, false),
            'w' => (self.newline_stops, self.newline_anchors) = (false, true),
            _ => return false,
        }
        true
    }

    /// Applies `***=`, `***:` and `(?letters)` at the start of a pattern, and returns the rest of it.
    pub(super) fn with_prefixes(mut self, mut pattern: &str) -> Result<(&str, Options), Reason> {
        if self.flavor == Flavor::Literal {
            let conflicts = self.expanded || self.newline_stops || self.newline_anchors;
            return if conflicts { Err("invalid argument to regex function") } else { Ok((pattern, self)) };
        }
        if let Some(rest) = pattern.strip_prefix("***=") {
            return Ok((rest, Options { flavor: Flavor::Literal, ..self }));
        }
        if let Some(rest) = pattern.strip_prefix("***:") {
            (pattern, self.flavor) = (rest, Flavor::Advanced);
        }
        if self.flavor == Flavor::Advanced
            && let Some(rest) = pattern.strip_prefix("(?")
            && rest.starts_with(char::is_alphabetic)
        {
            match rest.split_once(')') {
                Some((letters, rest)) if letters.chars().all(|letter| self.apply(letter)) => pattern = rest,
                _ => return Err("invalid embedded option"),
            }
        }
        Ok((pattern, self))
    }
}
