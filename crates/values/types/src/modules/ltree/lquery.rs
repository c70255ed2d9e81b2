//! `lquery`: a pattern for a whole path, such as `Top.*{0,2}.!sport|art*@`.

use std::fmt;

use sqlstate::{SqlError, SqlResult};

use super::label::{LEVELS_MAX, LabelPattern, check_levels, unexpected};
use super::path::Ltree;
use crate::modules::scanner::Scanner;

#[derive(Debug)]
pub struct Lquery(pub Vec<Level>);

/// Matches a run of labels.
#[derive(Debug)]
pub struct Level {
    /// Empty for `*`.
    pub alternatives: Vec<LabelPattern>,
    pub is_negated: bool,
    quantifier: Option<(usize, usize)>,
}

impl Lquery {
    pub(super) fn parse(text: &str) -> SqlResult<Lquery> {
        check_levels(text.split('.').count(), "lquery items")?;
        let (mut input, mut levels) = (Scanner::new(text), Vec::new());
        while levels.is_empty() || input.accept('.') {
            levels.push(Level::read(&mut input)?);
        }
        if input.rest.is_empty() { Ok(Lquery(levels)) } else { Err(unexpected(&input, "lquery")) }
    }

    /// It does not backtrack: each level makes one pass over the labels.
    pub fn matches(&self, path: &Ltree) -> bool {
        let labels = path.labels();
        // Whether the levels so far can match exactly so many labels.
        let mut reached: Vec<bool> = (0..=labels.len()).map(|count| count == 0).collect();
        for level in &self.0 {
            interrupt::advance(reached.len());
            let ((least, most), mut run_start, mut latest) = (level.counts(), 0, None::<usize>);
            let reaches = |end: usize| {
                if end > 0 && !level.matches(labels[end - 1]) {
                    run_start = end;
                }
                latest = end.checked_sub(least).filter(|start| reached[*start]).or(latest);
                latest.is_some_and(|start| start >= run_start && end - start <= most)
            };
            reached = (0..=labels.len()).map(reaches).collect();
        }
        reached[labels.len()]
    }

    pub(super) fn level_bytes(&self) -> usize {
        let patterns = self.0.iter().flat_map(|level| &level.alternatives);
        size_of_val(&self.0[..]) + patterns.map(|it| size_of::<LabelPattern>() + it.text.len()).sum::<usize>()
    }
}

impl Level {
    /// The least and the most labels that it matches.
    pub fn counts(&self) -> (usize, usize) {
        self.quantifier.unwrap_or(if self.alternatives.is_empty() { (0, LEVELS_MAX) } else { (1, 1) })
    }

    fn matches(&self, label: &str) -> bool {
        self.alternatives.is_empty() || self.alternatives.iter().any(|it| it.matches(label)) != self.is_negated
    }

    fn read(input: &mut Scanner<'_>) -> SqlResult<Level> {
        let mut level = Level { alternatives: Vec::new(), is_negated: input.accept('!'), quantifier: None };
        let is_star = !level.is_negated && input.accept('*');
        while !is_star && (level.alternatives.is_empty() || input.accept('|')) {
            level.alternatives.push(LabelPattern::read(input)?);
        }
        if input.accept('{') {
            level.quantifier = Some(quantifier(input)?).filter(|counts| !is_star || *counts != (0, LEVELS_MAX));
        }
        Ok(level)
    }
}

fn quantifier(input: &mut Scanner<'_>) -> SqlResult<(usize, usize)> {
    let counts = match (limit(input, "Low", 0)?, input.accept(',')) {
        (least, true) => (least.unwrap_or(0), limit(input, "High", least.unwrap_or(0))?.unwrap_or(LEVELS_MAX)),
        (Some(exact), false) => (exact, exact),
        (None, false) => return Err(unexpected(input, "lquery")),
    };
    if input.accept('}') { Ok(counts) } else { Err(unexpected(input, "lquery")) }
}

fn limit(input: &mut Scanner<'_>, name: &str, least: usize) -> SqlResult<Option<usize>> {
    let digits = input.take_while(|c| c.is_ascii_digit());
    let (state, problem) = match digits.parse::<u16>().map(usize::from) {
        _ if digits.is_empty() => return Ok(None),
        Ok(limit) if limit >= least => return Ok(Some(limit)),
        Ok(limit) => (sqlstate::SYNTAX_ERROR, format!("Low limit ({least}) is greater than high limit ({limit})")),
        Err(_) => (
            sqlstate::PROGRAM_LIMIT_EXCEEDED,
            format!("{name} limit ({digits}) exceeds the maximum allowed ({LEVELS_MAX})"),
        ),
    };
    let detail = format!("{problem}, at character {}.", input.position() - digits.len());
    Err(SqlError::new(state, "lquery syntax error").with_detail(detail))
}

impl fmt::Display for Lquery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().enumerate().try_for_each(|(at, level)| write!(f, "{}{level}", if at == 0 { "" } else { "." }))
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_negated { "!" } else { "" })?;
        f.write_str(if self.alternatives.is_empty() { "*" } else { "" })?;
        for (at, pattern) in self.alternatives.iter().enumerate() {
            write!(f, "{}{pattern}", if at == 0 { "" } else { "|" })?;
        }
        match self.quantifier {
            None => Ok(()),
            Some((least, most)) if least == most => write!(f, "{{{least}}}"),
            Some((0, LEVELS_MAX)) => f.write_str("{,}"),
            Some((0, most)) => write!(f, "{{,{most}}}"),
            Some((least, LEVELS_MAX)) => write!(f, "{{{least},}}"),
            Some((least, most)) => write!(f, "{{{least},{most}}}"),
        }
    }
}
