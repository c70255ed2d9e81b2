//! tsvector: sorted lexemes with their positions.

use std::cmp::Reverse;

use keyspace::encoding;

use super::lexeme::{self, WEIGHT_LETTERS};
use crate::binary::Input;
use crate::modules::CustomType;
use crate::{CustomValue, Datum, EvalContext, SqlType};
use sqlstate::{SqlError, SqlResult};

pub(crate) const TYPE: CustomType = CustomType {
    is: |ty| ty == SqlType::TSVECTOR,
    parse: |text, _, _| parse(text).map(Datum::custom),
    receive: |input, _, _| receive(input).map(Datum::custom),
    load: None,
    ordered: true,
};

pub const POSITION_MAX: u16 = (1 << 14) - 1;
const POSITIONS_PER_LEXEME_MAX: usize = 256;

#[derive(Clone, Copy, Debug)]
pub struct Position {
    pub index: u16,
    /// 0 (D) to 3 (A).
    pub weight: u8,
}

#[derive(Clone, Debug)]
pub struct Entry {
    pub lexeme: String,
    /// Ascending. Empty in a stripped vector.
    pub positions: Vec<Position>,
}

/// Sorted by lexeme, without duplicates.
#[derive(Clone, Debug)]
pub struct TsVector(pub Vec<Entry>);

impl Position {
    /// Positions beyond the maximum are clamped to it.
    pub fn new(index: usize, weight: u8) -> Position {
        Position { index: index.min(usize::from(POSITION_MAX)) as u16, weight }
    }
}

impl TsVector {
    /// Sorts the entries and merges those of one lexeme. Of equal positions the one with the highest weight is kept.
    pub fn new(entries: impl IntoIterator<Item = Entry>) -> TsVector {
        let mut entries: Vec<Entry> = entries.into_iter().collect();
        entries.sort_by(|a, b| a.lexeme.cmp(&b.lexeme));
        entries.dedup_by(|next, kept| {
            let is_same = next.lexeme == kept.lexeme;
            if is_same {
                kept.positions.append(&mut next.positions);
            }
            is_same
        });
        for entry in &mut entries {
            entry.positions.sort_by_key(|position| (position.index, Reverse(position.weight)));
            entry.positions.dedup_by_key(|position| position.index);
            entry.positions.truncate(POSITIONS_PER_LEXEME_MAX);
        }
        TsVector(entries)
    }

    pub fn lexemes(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|entry| &entry.lexeme[..])
    }

    /// The entry of a lexeme, or those of all lexemes that begin with it.
    pub fn find(&self, lexeme: &str, is_prefix: bool) -> &[Entry] {
        let rest = &self.0[self.0.partition_point(|entry| *entry.lexeme < *lexeme)..];
        let matches = |entry: &Entry| if is_prefix { entry.lexeme.starts_with(lexeme) } else { entry.lexeme == lexeme };
        &rest[..rest.partition_point(matches)]
    }

    /// The positions of `other` continue after the last one of `self`.
    pub fn concat(&self, other: &TsVector) -> TsVector {
        let offset = self.0.iter().filter_map(|entry| entry.positions.last()).map(|last| last.index).max().unwrap_or(0);
        let shift = |position: &Position| Position::new(usize::from(position.index + offset), position.weight);
        let shifted = |entry: &Entry| Entry {
            lexeme: entry.lexeme.clone(),
            positions: entry.positions.iter().map(shift).collect(),
        };
        TsVector::new(self.0.iter().cloned().chain(other.0.iter().map(shifted)))
    }

    /// The size in PostgreSQL's own format, by which it orders vectors first.
    fn postgres_size(&self) -> usize {
        self.0.iter().fold(0, |size: usize, entry| match entry.positions.len() {
            0 => size + 4 + entry.lexeme.len(),
            count => (size + 4 + entry.lexeme.len()).next_multiple_of(2) + 2 + 2 * count,
        })
    }
}

fn parse(text: &str) -> SqlResult<TsVector> {
    let error = |problem: &str| SqlError::new(sqlstate::SYNTAX_ERROR, format!("{problem} in tsvector: \"{text}\""));
    let (mut rest, mut entries) = (text.trim_start(), Vec::new());
    while !rest.is_empty() {
        let lexeme = lexeme::take(&mut rest, &[]).ok_or_else(|| error("syntax error"))?;
        lexeme::check_length(&lexeme)?;
        let mut positions = Vec::new();
        while let Some(after) = rest.strip_prefix(if positions.is_empty() { ':' } else { ',' }) {
            rest = after;
            let index = lexeme::take_number(&mut rest).ok_or_else(|| error("syntax error"))?;
            if index == 0 {
                return Err(error("wrong position info"));
            }
            let weight =
                rest.chars().next().and_then(|letter| lexeme::weight_of(if letter == '*' { 'A' } else { letter }));
            rest = &rest[usize::from(weight.is_some())..];
            positions.push(Position::new(index as usize, weight.unwrap_or(0)));
        }
        if !positions.is_empty() && rest.starts_with(|c: char| !c.is_whitespace()) {
            return Err(error("syntax error"));
        }
        entries.push(Entry { lexeme, positions });
        rest = rest.trim_start();
    }
    Ok(TsVector::new(entries))
}

fn receive(input: &mut Input<'_>) -> SqlResult<TsVector> {
    let entries = (0..input.count(3)?).map(|_| {
        let lexeme = lexeme::receive(input)?;
        let unpack = |packed: u16| Position { index: packed & POSITION_MAX, weight: (packed >> 14) as u8 };
        let positions = (0..input.u16()?).map(|_| input.u16().map(unpack)).collect::<SqlResult<_>>()?;
        Ok(Entry { lexeme, positions })
    });
    entries.collect::<SqlResult<Vec<_>>>().map(TsVector::new)
}

impl CustomValue for TsVector {
    fn ty(&self) -> SqlType {
        SqlType::TSVECTOR
    }

    fn write_text(&self, _: &EvalContext<'_>, out: &mut String) -> SqlResult<()> {
        for (number, entry) in self.0.iter().enumerate() {
            out.push_str(if number > 0 { " " } else { "" });
            lexeme::write(out, &entry.lexeme);
            for (number, position) in entry.positions.iter().enumerate() {
                out.push(if number > 0 { ',' } else { ':' });
                out.push_str(&position.index.to_string());
                out.extend((position.weight > 0).then(|| WEIGHT_LETTERS[usize::from(position.weight)]));
            }
        }
        Ok(())
    }

    fn write_binary(&self, _: &EvalContext<'_>, out: &mut Vec<u8>) -> SqlResult<()> {
        out.extend((self.0.len() as i32).to_be_bytes());
        for entry in &self.0 {
            lexeme::send(out, &entry.lexeme);
            out.extend((entry.positions.len() as u16).to_be_bytes());
            out.extend(entry.positions.iter().flat_map(|at| (u16::from(at.weight) << 14 | at.index).to_be_bytes()));
        }
        Ok(())
    }

    fn write_key(&self, out: &mut Vec<u8>) {
        encoding::put_uint(out, self.postgres_size() as u64);
        encoding::put_uint(out, self.0.len() as u64);
        for entry in &self.0 {
            // PostgreSQL orders everything about positions in descending order.
            out.push(u8::from(entry.positions.is_empty()));
            encoding::put_bytes(out, entry.lexeme.as_bytes());
            out.extend((!(entry.positions.len() as u16)).to_be_bytes());
            out.extend(entry.positions.iter().flat_map(|at| (!(at.index << 2 | u16::from(at.weight))).to_be_bytes()));
        }
    }

    fn shallow_bytes(&self) -> usize {
        size_of_val(&self.0[..])
    }

    fn heap_bytes(&self) -> usize {
        self.0.iter().map(|entry| size_of::<Entry>() + entry.lexeme.len() + size_of_val(&entry.positions[..])).sum()
    }
}
