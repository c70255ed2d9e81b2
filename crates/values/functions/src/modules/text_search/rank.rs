//! `ts_rank` and `ts_rank_cd`. The arithmetic follows PostgreSQL's, including its precision.

use smallvec::SmallVec;
use sqlstate::{SqlError, SqlResult};
use types::cancel::Progress;
use types::convert::FromDatum;
use types::modules::text_search::matching::Occurrences;
use types::modules::text_search::query::{Node, Operator, Term, TsQuery};
use types::modules::text_search::vector::{EntryRef, POSITION_MAX, Position, TsVector};
use types::{ArrayValue, Datum};

use crate::native::{Call, Table};

pub(super) const FUNCTIONS: Table = &[
    ("ts_rank_tt", by_frequency),
    ("ts_rank_ttf", by_frequency),
    ("ts_rank_wtt", by_frequency),
    ("ts_rank_wttf", by_frequency),
    ("ts_rankcd_tt", by_cover_density),
    ("ts_rankcd_ttf", by_cover_density),
    ("ts_rankcd_wtt", by_cover_density),
    ("ts_rankcd_wttf", by_cover_density),
];

const DEFAULT_WEIGHTS: [f32; 4] = [0.1, 0.2, 0.4, 1.0];

/// The bits of the normalization argument, each named after the divisor that it selects.
const LOG_OF_LENGTH: i32 = 1;
const LENGTH: i32 = 2;
const COVER_DISTANCE: i32 = 4;
const UNIQUE_WORDS: i32 = 8;
const LOG_OF_UNIQUE_WORDS: i32 = 16;
const RANK_PLUS_ONE: i32 = 32;

struct Ranking<'a> {
    weights: [f32; 4],
    vector: &'a TsVector,
    query: &'a TsQuery,
    normalization: i32,
}

impl<'a> Ranking<'a> {
    /// `[weights,] vector, query [, normalization]`
    fn of(args: &[&'a Datum]) -> SqlResult<Ranking<'a>> {
        let (weights, args) = match args {
            [Datum::Array(weights), rest @ ..] => (weights_of(weights)?, rest),
            _ => (DEFAULT_WEIGHTS, args),
        };
        let normalization = args.get(2).map_or(Ok(0), |method| i32::from_datum(method))?;
        Ok(Ranking {
            weights,
            vector: FromDatum::from_datum(args[0])?,
            query: FromDatum::from_datum(args[1])?,
            normalization,
        })
    }

    fn weight(&self, position: &Position) -> f32 {
        self.weights[usize::from(position.weight)]
    }

    /// The divisors that the normalization selects. The two functions use different logarithms of the length.
    fn divisors(&self, log_of_length: fn(f64) -> f64) -> impl Iterator<Item = f64> {
        let length = move || self.vector.entries().map(|entry| entry.positions.len().max(1)).sum::<usize>() as f64;
        let unique = self.vector.len() as f64;
        let selects = |bit: i32| self.normalization & bit != 0;
        let all = [
            selects(LOG_OF_LENGTH).then(|| log_of_length(length() + 1.0)),
            selects(LENGTH).then(length),
            selects(UNIQUE_WORDS).then_some(unique),
            selects(LOG_OF_UNIQUE_WORDS).then(|| (unique + 1.0).log2()),
        ];
        all.into_iter().flatten()
    }

    fn entries_of(&self, term: &Term) -> impl DoubleEndedIterator<Item = EntryRef<'a>> + use<'a> {
        self.vector.find(&term.lexeme, term.is_prefix)
    }

    /// Each occurrence of a lexeme counts less than the one before.
    fn of_any_term(&self, terms: &[&Term]) -> f32 {
        /// The sum of 1/n² over all n.
        const LIMIT: f64 = 1.644_934_066_85;
        let mut rank = 0.0_f32;
        for entry in terms.iter().flat_map(|term| self.entries_of(term)) {
            let (mut sum, mut best, mut best_divisor) = (0.0_f32, -1.0_f32, 1.0_f32);
            for (number, position) in positions_of(entry).iter().enumerate() {
                let (weight, divisor) = (self.weight(position), (number + 1).pow(2) as f32);
                sum += weight / divisor;
                if weight > best {
                    (best, best_divisor) = (weight, divisor);
                }
            }
            rank = (f64::from(rank) + f64::from(best + sum - best / best_divisor) / LIMIT) as f32;
        }
        rank / terms.len() as f32
    }

    /// Each pair of occurrences of two terms counts by its distance.
    fn of_all_terms(&self, terms: &[&Term], progress: &mut Progress<'_>) -> SqlResult<f32> {
        let mut rank = None;
        // The last entry of each preceding term.
        let mut earlier: Vec<EntryRef<'a>> = Vec::new();
        for term in terms {
            for (entry, other) in
                self.entries_of(term).flat_map(|entry| earlier.iter().map(move |other| (entry, *other)))
            {
                let is_stripped = entry.positions.is_empty() || other.positions.is_empty();
                for (a, b) in positions_of(entry).iter().flat_map(|a| positions_of(other).iter().map(move |b| (a, b))) {
                    progress.advance(16)?;
                    let closeness = match a.index.abs_diff(b.index) {
                        0 if !is_stripped => continue,
                        distance @ 1..=100 => (1.0 / (1.005 + 0.05 * (f64::from(distance) / 1.5 - 2.0).exp())) as f32,
                        _ => 1e-30,
                    };
                    let pair = (self.weight(a) * self.weight(b) * closeness).sqrt();
                    rank = Some(
                        rank.map_or(pair, |rank| (1.0 - (1.0 - f64::from(rank)) * (1.0 - f64::from(pair))) as f32),
                    );
                }
            }
            earlier.extend(self.entries_of(term).next_back());
        }
        Ok(rank.unwrap_or(1e-20))
    }

    /// The occurrences of the query's terms, in the order of the document.
    fn hits(&self) -> Vec<(Position, &'a str)> {
        let mut hits = Vec::new();
        for term in self.query.terms() {
            for entry in self.entries_of(term) {
                let positions = entry.positions.iter().filter(|position| term.accepts_weight(position.weight));
                hits.extend(positions.map(|position| (*position, entry.lexeme)));
            }
        }
        hits.sort_by_key(|(position, lexeme)| (position.index, position.weight, *lexeme));
        hits.dedup_by_key(|(position, lexeme)| (position.index, *lexeme));
        hits
    }

    fn is_satisfied_by(&self, hits: &[(Position, &str)]) -> bool {
        self.query.matches_with(&|term: &Term| {
            let own = hits
                .iter()
                .filter(|(position, lexeme)| term.accepts_lexeme(lexeme) && term.accepts_weight(position.weight));
            Occurrences::At(own.map(|(position, _)| position.index.into()).collect())
        })
    }

    /// The bounds of the first minimal run of hits that satisfies the query.
    fn cover(&self, hits: &[(Position, &str)], progress: &mut Progress<'_>) -> SqlResult<Option<(usize, usize)>> {
        for last in 0..hits.len() {
            progress.advance(16 * last)?;
            if self.is_satisfied_by(&hits[..=last]) {
                return Ok((0..=last)
                    .rev()
                    .find(|first| self.is_satisfied_by(&hits[*first..=last]))
                    .map(|first| (first, last)));
            }
        }
        Ok(None)
    }
}

/// A stripped lexeme counts as one occurrence of the lowest weight.
fn positions_of(entry: EntryRef<'_>) -> &[Position] {
    interrupt::checkpoint();
    if entry.positions.is_empty() { &[Position { index: POSITION_MAX, weight: 0 }] } else { entry.positions }
}

fn weights_of(array: &ArrayValue) -> SqlResult<[f32; 4]> {
    let error = |state, message: &str| Err(SqlError::new(state, message));
    if array.dimensions.len() != 1 {
        return error(sqlstate::ARRAY_SUBSCRIPT_ERROR, "array of weight must be one-dimensional");
    }
    let mut weights = DEFAULT_WEIGHTS;
    for (index, weight) in weights.iter_mut().enumerate() {
        match array.elements.get(index) {
            None => return error(sqlstate::ARRAY_SUBSCRIPT_ERROR, "array of weight is too short"),
            Some(Datum::Float4(given)) if *given > 1.0 => {
                return error(sqlstate::INVALID_PARAMETER_VALUE, "weight out of range");
            }
            Some(Datum::Float4(given)) => *weight = if *given >= 0.0 { *given } else { *weight },
            Some(_) => return error(sqlstate::NULL_VALUE_NOT_ALLOWED, "array of weight must not contain nulls"),
        }
    }
    Ok(weights)
}

fn by_frequency(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    let ranking = Ranking::of(args)?;
    let mut terms: SmallVec<[&Term; 8]> = ranking.query.terms().collect();
    terms.sort_by_key(|term| &term.lexeme);
    terms.dedup_by_key(|term| &term.lexeme);
    let rank = match &ranking.query.0 {
        _ if terms.is_empty() || ranking.vector.is_empty() => return Ok(Datum::Float4(0.0)),
        Some(Node::Binary { operator, .. }) if *operator != Operator::Or && terms.len() > 1 => {
            ranking.of_all_terms(&terms, &mut Progress::new(call.ctx))?
        }
        _ => ranking.of_any_term(&terms),
    };
    let rank = ranking.divisors(f64::log2).fold(rank, |rank, divisor| (f64::from(rank) / divisor) as f32);
    Ok(Datum::Float4(if ranking.normalization & RANK_PLUS_ONE != 0 { rank / (rank + 1.0) } else { rank }))
}

fn by_cover_density(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    let ranking = Ranking::of(args)?;
    let (hits, mut progress) = (ranking.hits(), Progress::new(call.ctx));
    let (mut rest, mut rank, mut centers) = (&hits[..], 0.0, Vec::new());
    while let Some((first, last)) = ranking.cover(rest, &mut progress)? {
        let inverse_weights: f64 = rest[first..=last].iter().map(|(at, _)| 1.0 / f64::from(ranking.weight(at))).sum();
        let (start, end, gaps) = (rest[first].0.index, rest[last].0.index, last - first);
        let noise = usize::from(end - start).checked_sub(gaps).unwrap_or(gaps / 2);
        rank += (gaps + 1) as f64 / inverse_weights / (1 + noise) as f64;
        centers.push(f64::from(start + end) / 2.0);
        rest = &rest[first + 1..];
    }
    if centers.is_empty() {
        return Ok(Datum::Float4(0.0));
    }
    rank = ranking.divisors(f64::ln).fold(rank, |rank, divisor| rank / divisor);
    let closeness: f64 = centers.windows(2).filter(|two| two[1] > two[0]).map(|two| 1.0 / (two[1] - two[0])).sum();
    if ranking.normalization & COVER_DISTANCE != 0 && closeness > 0.0 {
        rank /= centers.len() as f64 / closeness;
    }
    Ok(Datum::Float4(if ranking.normalization & RANK_PLUS_ONE != 0 { rank / (rank + 1.0) } else { rank } as f32))
}
