//! Finds the matches of a pattern in one text, and divides each among the pattern's groups.

use std::ops::ControlFlow;

use regex_automata::{Input, meta};

use super::parse::Bounds;
use super::plan::{Kind, Part};
use super::scanner::{Direction, Positions, Scanner, Seeds};
use super::{Captures, Regex, Span};
use crate::EvalContext;
use crate::letter_case::lower_char;
use sqlstate::SqlResult;

/// The fast searcher cannot be cancelled, so it is used only while the text's length times the pattern's size is below this.
const SEARCHER_WORK_MAX: usize = 1 << 26;

pub struct Matcher<'a> {
    regex: &'a Regex,
    text: &'a str,
    searcher: Option<&'a meta::Regex>,
    scanner: Scanner<'a>,
    /// Without a searcher: the positions at which the automaton can start a match, once they are needed.
    starts: Option<Positions>,
    captures: Captures,
}

impl<'a> Matcher<'a> {
    pub fn new(regex: &'a Regex, text: &'a str, ctx: &EvalContext<'a>) -> SqlResult<Matcher<'a>> {
        let is_short = text.len().saturating_mul(regex.automaton.edges) <= SEARCHER_WORK_MAX;
        let searcher = regex.searcher.as_ref().filter(|_| is_short);
        let scanner = Scanner::new(regex, text, ctx)?;
        Ok(Matcher { regex, text, searcher, scanner, starts: None, captures: Vec::new() })
    }

    pub fn is_match(&mut self) -> SqlResult<bool> {
        Ok(match self.searcher {
            Some(searcher) => searcher.is_match(self.text),
            None if self.regex.root.properties.has_back_references => self.find(0)?.is_some(),
            None => self.next_start(0)?.is_some(),
        })
    }

    /// The first match that starts at the byte `from` or later.
    pub fn find(&mut self, mut from: usize) -> SqlResult<Option<Span>> {
        let root = &self.regex.root;
        self.captures.clear();
        self.captures.resize(self.regex.groups + 1, None);
        let origin = from;
        while let Some(start) = self.next_start(from)? {
            if start == self.text.len() && from > origin && !self.search_reaches_end(origin)? {
                break;
            }
            if let Some(end) = self.choose_end(root, (start, self.text.len()), None, |_| true)? {
                self.captures[0] = Some((start, end));
                return Ok(Some((start, end)));
            }
            from = start + 1;
        }
        Ok(None)
    }

    /// Whether PostgreSQL tries an empty match at the end of the text after back references have ruled out earlier ones.
    /// It searches in rounds, each up to the earliest end of a candidate, and begins no round at the end of the text.
    fn search_reaches_end(&mut self, mut from: usize) -> SqlResult<bool> {
        let (fragment, length) = (self.regex.root.fragment, self.text.len());
        while from < length {
            let mut earliest = length;
            self.scanner.scan(fragment, Direction::Forward, (from, length), Seeds::Everywhere, |end| {
                earliest = end;
                ControlFlow::Break(())
            })?;
            let Some(next) = self.text[earliest..].chars().next() else { return Ok(true) };
            from = earliest + next.len_utf8();
        }
        Ok(false)
    }

    /// The spans of the match that was found last.
    pub fn captures(&self) -> &Captures {
        &self.captures
    }

    fn next_start(&mut self, from: usize) -> SqlResult<Option<usize>> {
        let length = self.text.len();
        if from > length {
            return Ok(None);
        }
        self.scanner.spend(1)?;
        if let Some(searcher) = self.searcher {
            return Ok(searcher.find(Input::new(self.text).range(from..)).map(|found| found.start()));
        }
        if self.starts.is_none() {
            let fragment = self.regex.root.fragment;
            self.starts = Some(self.scanner.collect(fragment, Direction::Backward, (0, length), Seeds::Everywhere)?);
        }
        Ok(self.starts.as_ref().and_then(|starts| (from..=length).find(|at| starts.contains(*at))))
    }

    /// The most preferred end within `span` of a match of `part` that starts with `span`, and whose end is `allowed`. With
    /// `rejected`, only less preferred ends than that one are considered. The groups of `part` are assigned.
    fn choose_end(
        &mut self,
        part: &Part,
        span: Span,
        mut rejected: Option<usize>,
        allowed: impl Fn(usize) -> bool,
    ) -> SqlResult<Option<usize>> {
        let shortest = part.properties.prefers_shortest();
        loop {
            let mut best = None;
            self.scanner.scan(part.fragment, Direction::Forward, span, Seeds::Origin, |end| {
                if !shortest && rejected.is_some_and(|rejected| end >= rejected) {
                    return ControlFlow::Break(());
                }
                if allowed(end) && (!shortest || rejected.is_none_or(|rejected| end > rejected)) {
                    best = Some(end);
                }
                if shortest && best.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })?;
            match best {
                Some(end) if !self.assign(part, (span.0, end))? => rejected = best,
                _ => return Ok(best),
            }
        }
    }

    /// Assigns the groups of `part`, whose automaton accepts `span`. False if a back reference rules the span out.
    fn assign(&mut self, part: &Part, span: Span) -> SqlResult<bool> {
        self.clear_groups(part);
        let matches = match &part.kind {
            Kind::Plain => true,
            Kind::BackReference(group, bounds) => self.repeats_group(*group, *bounds, span)?,
            Kind::Capture(group, body) => {
                self.captures[*group] = Some(span);
                self.assign(body, span)?
            }
            Kind::Iteration(body, bounds) => self.assign_iteration(body, *bounds, span)?,
            Kind::Sequence(parts) => self.assign_sequence(parts, span)?,
            Kind::Alternatives(branches) => self.assign_alternatives(branches, span)?,
        };
        if !matches {
            self.clear_groups(part);
        }
        Ok(matches)
    }

    fn clear_groups(&mut self, part: &Part) {
        if let Some((first, last)) = part.properties.groups {
            self.captures[first..=last].fill(None);
        }
    }

    /// True if `span` is the text of `group`, repeated within `bounds`.
    fn repeats_group(&mut self, group: usize, bounds: Bounds, span: Span) -> SqlResult<bool> {
        let Some((start, end)) = self.captures[group] else { return Ok(false) };
        let (unit, text) = (&self.text[start..end], &self.text[span.0..span.1]);
        if unit.is_empty() {
            return Ok(text.is_empty());
        }
        self.scanner.spend(unit.len() + text.len())?;
        let (unit_length, length) = (unit.chars().count(), text.chars().count());
        let count = length / unit_length;
        let fits = count >= bounds.min as usize && bounds.max.is_none_or(|max| count <= max as usize);
        let options = self.regex.options;
        let lower = |c: char| if options.is_ascii { c.to_ascii_lowercase() } else { lower_char(c) };
        let same = |(a, b): (char, char)| a == b || options.case_insensitive && lower(a) == lower(b);
        Ok(fits && count * unit_length == length && text.chars().zip(unit.chars().cycle()).all(same))
    }

    /// The first branch that matches all of `span` is taken.
    fn assign_alternatives(&mut self, branches: &[Part], span: Span) -> SqlResult<bool> {
        for branch in branches {
            if self.choose_end(branch, span, None, |end| end == span.1)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Each part in turn takes its most preferred span that lets the others match the rest.
    fn assign_sequence(&mut self, parts: &[Part], span: Span) -> SqlResult<bool> {
        let mut last = Positions::new(span);
        last.insert(span.1);
        let mut allowed_ends = vec![last];
        for (at, part) in parts[1..].iter().rev().enumerate() {
            let starts =
                self.scanner.collect(part.fragment, Direction::Backward, span, Seeds::At(&allowed_ends[at]))?;
            allowed_ends.push(starts);
        }
        allowed_ends.reverse();
        let (mut ends, mut rejected) = (Vec::with_capacity(parts.len()), None);
        while let Some(part) = parts.get(ends.len()) {
            let (start, allowed) = (ends.last().copied().unwrap_or(span.0), &allowed_ends[ends.len()]);
            match self.choose_end(part, (start, span.1), rejected.take(), |end| allowed.contains(end))? {
                Some(end) => ends.push(end),
                None if ends.is_empty() => return Ok(false),
                None => rejected = ends.pop(),
            }
        }
        Ok(true)
    }

    /// Each iteration in turn takes its most preferred span; the groups are those of the last.
    fn assign_iteration(&mut self, body: &Part, bounds: Bounds, span: Span) -> SqlResult<bool> {
        let may_skip = bounds.min == 0 && span.0 == span.1;
        if may_skip && body.properties.prefers_shortest() {
            return Ok(true);
        }
        let (min, max) = (bounds.min.max(1) as usize, bounds.max.map_or(usize::MAX, |max| max as usize));
        // Without an upper bound, a position that led nowhere after the required iterations never leads anywhere.
        let mut dead_ends = Positions::new(span);
        let (mut ends, mut rejected) = (Vec::new(), None);
        loop {
            let (start, number) = (ends.last().copied().unwrap_or(span.0), ends.len() + 1);
            let missing = min.saturating_sub(number);
            // An iteration is empty only if the text is too short for the required ones.
            let may_be_empty = missing > 0 && self.text[start..span.1].chars().nth(missing).is_none();
            let allowed = |end: usize| match end == span.1 {
                true => missing == 0 || may_be_empty && end == start,
                false => number < max && (end > start || may_be_empty) && (missing > 0 || !dead_ends.contains(end)),
            };
            match self.choose_end(body, (start, span.1), rejected.take(), allowed)? {
                Some(end) if end == span.1 && missing == 0 => return Ok(true),
                Some(end) => ends.push(end),
                None if ends.is_empty() => {
                    self.clear_groups(body);
                    return Ok(may_skip);
                }
                None => {
                    if bounds.max.is_none() && ends.len() >= min {
                        dead_ends.insert(start);
                    }
                    rejected = ends.pop();
                }
            }
        }
    }
}
