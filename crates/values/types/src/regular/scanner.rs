//! Runs the automata of a pattern over one text, in time proportional to the text's length times the automaton's size.

use std::ops::ControlFlow;

use super::automaton::{Automaton, Fragment, Label, State};
use super::parse::Constraint;
use super::{Regex, Span, classes};
use crate::EvalContext;
use crate::cancel::Progress;
use sqlstate::{SqlError, SqlResult};

/// Back references can need exponential time. A search with them may take this many steps, and a few more for each byte.
const BACKTRACKING_STEPS: usize = 50_000_000;
const BACKTRACKING_STEPS_PER_BYTE: usize = 100;
/// A search may hold a set of positions for each fragment. This limits the bits of all of them.
const POSITION_BITS_MAX: usize = 1 << 32;

/// A set of byte offsets within a span, both of whose ends can be members.
pub(super) struct Positions {
    first: usize,
    bits: Vec<u64>,
}

impl Positions {
    pub fn new((first, last): Span) -> Positions {
        Positions { first, bits: vec![0; (last - first) / 64 + 1] }
    }

    pub fn insert(&mut self, at: usize) {
        self.bits[(at - self.first) / 64] |= 1 << ((at - self.first) % 64);
    }

    pub fn contains(&self, at: usize) -> bool {
        self.bits[(at - self.first) / 64] >> ((at - self.first) % 64) & 1 == 1
    }
}

/// The positions at which a scan enters the automaton.
#[derive(Clone, Copy)]
pub(super) enum Seeds<'a> {
    /// Only where the scan begins.
    Origin,
    Everywhere,
    At(&'a Positions),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Forward,
    Backward,
}

pub(super) struct Scanner<'a> {
    automaton: &'a Automaton,
    text: &'a str,
    is_ascii: bool,
    /// For each lookaround, the positions at which its body matches.
    lookarounds: Vec<Positions>,
    /// For each state, the last round in which it was reached.
    reached: Vec<u64>,
    round: u64,
    /// The states to follow at the current position, and at the next one.
    current: Vec<State>,
    following: Vec<State>,
    progress: Progress<'a>,
    steps_left: usize,
}

impl<'a> Scanner<'a> {
    pub fn new(regex: &'a Regex, text: &'a str, ctx: &EvalContext<'a>) -> SqlResult<Scanner<'a>> {
        if regex.automaton.fragments.saturating_mul(text.len()) > POSITION_BITS_MAX {
            return Err(too_complex());
        }
        let mut scanner = Scanner {
            automaton: &regex.automaton,
            text,
            is_ascii: regex.options.is_ascii,
            lookarounds: Vec::new(),
            reached: Vec::new(),
            round: 0,
            current: Vec::new(),
            following: Vec::new(),
            progress: Progress::new(ctx),
            steps_left: match regex.root.properties.has_back_references {
                true => BACKTRACKING_STEPS + BACKTRACKING_STEPS_PER_BYTE * text.len(),
                false => usize::MAX,
            },
        };
        for (body, ahead) in &regex.lookarounds {
            let direction = if *ahead { Direction::Backward } else { Direction::Forward };
            let matches = scanner.collect(*body, direction, (0, text.len()), Seeds::Everywhere)?;
            scanner.lookarounds.push(matches);
        }
        Ok(scanner)
    }

    /// Accounts for work. Fails if the statement is cancelled or the search has used up its steps.
    pub fn spend(&mut self, steps: usize) -> SqlResult<()> {
        self.steps_left = self.steps_left.checked_sub(steps).ok_or_else(too_complex)?;
        self.progress.advance(steps)
    }

    /// The positions that [`Scanner::scan`] reports.
    pub fn collect(
        &mut self,
        fragment: Fragment,
        direction: Direction,
        span: Span,
        seeds: Seeds<'_>,
    ) -> SqlResult<Positions> {
        let mut found = Positions::new(span);
        self.scan(fragment, direction, span, seeds, |at| {
            found.insert(at);
            ControlFlow::Continue(())
        })?;
        Ok(found)
    }

    /// Reports each position of `span` at which a match that began at a seed ends; backward, at which one starts.
    pub fn scan(
        &mut self,
        fragment: Fragment,
        direction: Direction,
        span: Span,
        seeds: Seeds<'_>,
        mut report: impl FnMut(usize) -> ControlFlow<()>,
    ) -> SqlResult<()> {
        let is_forward = direction == Direction::Forward;
        let (start, goal) = if is_forward { (fragment.entry, fragment.exit) } else { (fragment.exit, fragment.entry) };
        let origin = if is_forward { span.0 } else { span.1 };
        let (mut at, mut chars) = (origin, self.text[span.0..span.1].chars());
        self.reached.resize(self.automaton.forward.len(), 0);
        self.following.clear();
        loop {
            let is_seed = match seeds {
                Seeds::Origin => at == origin,
                Seeds::Everywhere => true,
                Seeds::At(positions) => positions.contains(at),
            };
            if is_seed {
                self.following.push(start);
            } else if self.following.is_empty() && matches!(seeds, Seeds::Origin) {
                return Ok(());
            }
            let next = if is_forward { chars.next() } else { chars.next_back() };
            self.step(direction, at, next)?;
            if self.reached[goal] == self.round && report(at).is_break() {
                return Ok(());
            }
            let Some(next) = next else { return Ok(()) };
            at = if is_forward { at + next.len_utf8() } else { at - next.len_utf8() };
        }
    }

    /// Follows the edges that consume nothing at `at`, and notes the states to which the character `next` leads.
    fn step(&mut self, direction: Direction, at: usize, next: Option<char>) -> SqlResult<()> {
        let automaton = self.automaton;
        let edges = if direction == Direction::Forward { &automaton.forward } else { &automaton.backward };
        std::mem::swap(&mut self.current, &mut self.following);
        self.round += 1;
        let mut steps = 1;
        while let Some(state) = self.current.pop() {
            if std::mem::replace(&mut self.reached[state], self.round) == self.round {
                continue;
            }
            steps += edges[state].len();
            for (label, target) in &edges[state] {
                match label {
                    Label::Empty => self.current.push(*target),
                    Label::Constraint(constraint) if self.holds(*constraint, at) => self.current.push(*target),
                    Label::Set(set) if next.is_some_and(|c| classes::contains(set, c)) => self.following.push(*target),
                    Label::Constraint(_) | Label::Set(_) => {}
                }
            }
        }
        self.spend(steps)
    }

    fn holds(&self, constraint: Constraint, at: usize) -> bool {
        let (before, after) = self.text.split_at(at);
        let is_word = |c| classes::is_word(c, self.is_ascii);
        let words = || (before.ends_with(is_word), after.starts_with(is_word));
        match constraint {
            Constraint::TextStart => before.is_empty(),
            Constraint::TextEnd => after.is_empty(),
            Constraint::LineStart => before.is_empty() || before.ends_with('\n'),
            Constraint::LineEnd => after.is_empty() || after.starts_with('\n'),
            Constraint::WordStart => words() == (false, true),
            Constraint::WordEnd => words() == (true, false),
            Constraint::WordBoundary => matches!(words(), (false, true) | (true, false)),
            Constraint::NotWordBoundary => matches!(words(), (false, false) | (true, true)),
            Constraint::Lookaround { index, negated } => self.lookarounds[index].contains(at) != negated,
        }
    }
}

fn too_complex() -> SqlError {
    SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "regular expression is too complex")
        .with_detail("The search needs too much time or memory for a text of this length.")
}
