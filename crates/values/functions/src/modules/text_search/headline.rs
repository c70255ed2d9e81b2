//! `ts_headline`: an excerpt of a document with the matches marked. The choice of the excerpt is PostgreSQL's.

use std::cmp::Reverse;
use std::ops::Range;

use sqlstate::{SqlError, SqlResult};
use types::cancel::Progress;
use types::modules::text_search::matching::Occurrences;
use types::modules::text_search::query::TsQuery;
use types::{Datum, EvalContext, SqlType};

use super::config::Config;
use super::parser::{Kind, Token};

pub(super) struct Options {
    start: String,
    stop: String,
    delimiter: String,
    max_words: usize,
    min_words: usize,
    short_word: usize,
    max_fragments: usize,
    highlight_all: bool,
    /// A cover must not contain another, as from PostgreSQL 16 on.
    pub has_minimal_covers: bool,
}

impl Options {
    /// `name=value` pairs that commas or blanks separate. A value can be quoted.
    pub fn parse(text: &str, ctx: &EvalContext<'_>) -> SqlResult<Options> {
        let (start, stop, delimiter) = ("<b>".into(), "</b>".into(), " ... ".into());
        let mut options = Options {
            start,
            stop,
            delimiter,
            max_words: 35,
            min_words: 15,
            short_word: 3,
            max_fragments: 0,
            highlight_all: false,
            has_minimal_covers: false,
        };
        let is_separator = |c: char| c == ',' || c.is_whitespace();
        let mut rest = text.trim_start_matches(is_separator);
        while !rest.is_empty() {
            let malformed =
                || SqlError::new(sqlstate::SYNTAX_ERROR, format!("invalid parameter list format: \"{text}\""));
            let (name, after) = rest.split_once('=').ok_or_else(malformed)?;
            let after = after.trim_start();
            let (value, after) = match after.chars().next().ok_or_else(malformed)? {
                quote @ ('"' | '\'') => quoted_value(&after[1..], quote).ok_or_else(malformed)?,
                _ => after
                    .split_once(is_separator)
                    .map_or((after.to_owned(), ""), |(value, after)| (value.to_owned(), after)),
            };
            options.set(name.trim(), value, ctx)?;
            rest = after.trim_start_matches(is_separator);
        }
        match options.min_words {
            _ if options.highlight_all => Ok(options),
            0 => Err(SqlError::invalid_parameter("MinWords should be positive")),
            min_words if min_words >= options.max_words => {
                Err(SqlError::invalid_parameter("MinWords should be less than MaxWords"))
            }
            _ => Ok(options),
        }
    }

    fn set(&mut self, name: &str, value: String, ctx: &EvalContext<'_>) -> SqlResult<()> {
        let number = || match Datum::parse(&value, SqlType::INT4, ctx)? {
            Datum::Int4(number @ 0..) => Ok(number as usize),
            _ => Err(SqlError::invalid_parameter(format!("{name} should be >= 0"))),
        };
        match &name.to_ascii_lowercase()[..] {
            "maxwords" => self.max_words = number()?,
            "minwords" => self.min_words = number()?,
            "shortword" => self.short_word = number()?,
            "maxfragments" => self.max_fragments = number()?,
            "startsel" => self.start = value,
            "stopsel" => self.stop = value,
            "fragmentdelimiter" => self.delimiter = value,
            "highlightall" => {
                self.highlight_all = ["1", "on", "true", "t", "y", "yes"].contains(&&value.to_ascii_lowercase()[..])
            }
            _ => return Err(SqlError::invalid_parameter(format!("unrecognized headline parameter: \"{name}\""))),
        }
        Ok(())
    }
}

/// The value up to the closing quote, and the text after it. A doubled quote stands for itself.
fn quoted_value(mut rest: &str, quote: char) -> Option<(String, &str)> {
    let mut value = String::new();
    loop {
        let (part, after) = rest.split_once(quote)?;
        value.push_str(part);
        let Some(more) = after.strip_prefix(quote) else { return Some((value, after)) };
        value.push(quote);
        rest = more;
    }
}

struct Word<'a> {
    token: Token<'a>,
    position: i32,
    /// Set if the lexeme is one of the query's.
    hit: Option<String>,
}

struct Document<'a> {
    words: Vec<Word<'a>>,
    query: &'a TsQuery,
    options: &'a Options,
}

pub(super) fn headline(
    config: &Config,
    text: &str,
    query: &TsQuery,
    options: &Options,
    ctx: &EvalContext<'_>,
) -> SqlResult<String> {
    let mut position = 0;
    let word = |token| {
        let lexeme = config.lexeme(token);
        position += i32::from(lexeme.is_some());
        Word {
            token,
            position,
            hit: lexeme.flatten().filter(|lexeme| query.terms().any(|term| term.accepts_lexeme(lexeme))),
        }
    };
    let document = Document { words: config.tokens(text).into_iter().map(word).collect(), query, options };
    let mut excerpts = Vec::new();
    if !options.highlight_all {
        let covers = document.covers(&mut Progress::new(ctx))?;
        excerpts = if options.max_fragments > 0 {
            document.fragments(&covers)
        } else {
            Vec::from_iter(document.best_excerpt(&covers))
        };
    }
    if excerpts.is_empty() {
        excerpts.push(0..document.advance(0, if options.highlight_all { usize::MAX } else { options.min_words }));
    }
    Ok(excerpts.into_iter().map(|excerpt| document.render(excerpt)).collect::<Vec<_>>().join(&options.delimiter))
}

impl Document<'_> {
    fn is_word(&self, index: usize) -> bool {
        let kind = self.words[index].token.kind;
        !matches!(kind, Kind::Blank | Kind::Tag) && !kind.has_parts()
    }

    fn is_hit(&self, index: usize) -> bool {
        self.words[index].hit.is_some()
    }

    /// An excerpt should not begin or end with a short word, a number or punctuation.
    fn is_good_end(&self, index: usize) -> bool {
        let Token { kind, text } = self.words[index].token;
        self.is_hit(index)
            || self.is_word(index) && !kind.is_number() && !kind.is_ignored() && text.len() > self.options.short_word
    }

    fn count_words(&self, range: Range<usize>) -> usize {
        range.filter(|index| self.is_word(*index)).count()
    }

    fn count_hits(&self, range: Range<usize>) -> usize {
        range.filter(|index| self.is_hit(*index)).count()
    }

    /// The end of the first `count` words from `start` on.
    fn advance(&self, start: usize, count: usize) -> usize {
        let Some(skipped) = count.checked_sub(1) else { return start };
        (start..self.words.len())
            .filter(|index| self.is_word(*index))
            .nth(skipped)
            .map_or(self.words.len(), |last| last + 1)
    }

    /// For each hit, the shortest run of tokens from there that satisfies the query.
    fn covers(&self, progress: &mut Progress<'_>) -> SqlResult<Vec<Range<usize>>> {
        let length_max =
            self.options.max_words.saturating_mul(10).max(100).saturating_mul(self.options.max_fragments.max(1));
        let hits: Vec<usize> = (0..self.words.len()).filter(|index| self.is_hit(*index)).collect();
        let mut covers: Vec<Range<usize>> = Vec::new();
        for (first, start) in hits.iter().enumerate() {
            for last in (first..hits.len()).take_while(|last| hits[*last] - start < length_max) {
                progress.advance(16 * (last - first + 1))?;
                let words = || hits[first..=last].iter().map(|index| &self.words[*index]);
                let is_cover = self.query.matches_with(&|term| {
                    let own =
                        words().filter(|word| word.hit.as_ref().is_some_and(|lexeme| term.accepts_lexeme(lexeme)));
                    Occurrences::At(own.map(|word| word.position).collect())
                });
                if is_cover {
                    covers.pop_if(|outer| self.options.has_minimal_covers && outer.end > hits[last]);
                    covers.push(*start..hits[last] + 1);
                    break;
                }
            }
        }
        Ok(covers)
    }

    /// The first of the excerpts that contain their cover, have the most hits, and end well.
    fn best_excerpt(&self, covers: &[Range<usize>]) -> Option<Range<usize>> {
        let excerpts = covers.iter().map(|cover| (self.excerpt_around(cover), cover.end));
        let score = |(excerpt, cover_end): &(Range<usize>, usize)| {
            Reverse((excerpt.end >= *cover_end, self.count_hits(excerpt.clone()), self.is_good_end(excerpt.end - 1)))
        };
        excerpts.min_by_key(score).map(|(excerpt, _)| excerpt)
    }

    fn excerpt_around(&self, cover: &Range<usize>) -> Range<usize> {
        let Options { min_words, max_words, .. } = *self.options;
        let Range { mut start, mut end } = cover.start..self.advance(cover.start, max_words).min(cover.end);
        let mut count = self.count_words(start..end);
        if count >= max_words {
            while count > min_words && !self.is_good_end(end - 1) {
                end -= 1;
                count -= usize::from(self.is_word(end));
            }
            return start..end;
        }
        while end < self.words.len() && count < max_words && (count < min_words || !self.is_good_end(end - 1)) {
            count += usize::from(self.is_word(end));
            end += 1;
        }
        let is_short = count < min_words;
        while is_short && start > 0 && count < max_words && (count < min_words || !self.is_good_end(start)) {
            start -= 1;
            count += usize::from(self.is_word(start));
        }
        start..end
    }

    /// Up to `max_fragments` excerpts, in the order of the document. Those with many hits in few words are preferred.
    fn fragments(&self, covers: &[Range<usize>]) -> Vec<Range<usize>> {
        let mut candidates = Vec::new();
        for mut rest in covers.iter().cloned() {
            while let Some(start) = rest.find(|index| self.is_hit(*index)) {
                let limit = self.advance(start, self.options.max_words).min(rest.end);
                rest.start = (start..limit).rfind(|index| self.is_hit(*index)).unwrap_or(start) + 1;
                candidates.push(start..rest.start);
            }
        }
        candidates
            .sort_by_cached_key(|range| (Reverse(self.count_hits(range.clone())), self.count_words(range.clone())));
        let mut chosen: Vec<Range<usize>> = Vec::new();
        for candidate in candidates {
            let is_free =
                |range: &Range<usize>| chosen.iter().all(|other| other.end <= range.start || range.end <= other.start);
            if chosen.len() < self.options.max_fragments && is_free(&candidate) {
                chosen.push(self.stretch(candidate, |index| is_free(&(index..index + 1))));
            }
        }
        chosen.sort_by_key(|range| range.start);
        chosen.dedup_by(|next, kept| (next.start == kept.end).then(|| kept.end = next.end).is_some());
        chosen
    }

    /// Adds words on both sides, up to `max_words` in all.
    fn stretch(&self, core: Range<usize>, is_free: impl Fn(usize) -> bool) -> Range<usize> {
        let max_words = self.options.max_words;
        let (mut start, mut spare) = (core.start, max_words.saturating_sub(self.count_words(core.clone())) / 2);
        while start > 0 && spare > 0 && is_free(start - 1) {
            start -= 1;
            spare -= usize::from(self.is_word(start));
        }
        let start = (start..core.start).find(|index| self.is_good_end(*index)).unwrap_or(core.start);
        let added = (core.end..self.advance(start, max_words)).take_while(|index| is_free(*index));
        start..added.filter(|index| self.is_good_end(*index)).last().map_or(core.end, |last| last + 1)
    }

    fn render(&self, excerpt: Range<usize>) -> String {
        let mut out = String::new();
        for Word { token, hit, .. } in &self.words[excerpt] {
            match token.kind {
                kind if kind.has_parts() => {}
                Kind::Tag if !self.options.highlight_all => out.push(' '),
                _ if hit.is_some() => out.extend([&self.options.start, token.text, &self.options.stop]),
                _ => out.push_str(token.text),
            }
        }
        out
    }
}
