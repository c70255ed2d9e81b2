//! Functions and operators of regular expressions.

use std::ops::ControlFlow;

use sqlstate::{SqlError, SqlResult};
use types::convert::FromDatum;
use types::io::{ELEMENTS_MAX, char_count, char_end, too_large};
use types::regular::{Captures, Matcher, Options, Regex, Span};
use types::size::check_length;
use types::{Datum, SqlType};

use crate::native::{Call, Table, scalar};

pub(super) const FUNCTIONS: &[Table] = &[OPERATORS, SEARCHES];

const OPERATORS: Table = &[
    ("textregexeq", operator::<false, true>),
    ("textregexne", operator::<false, false>),
    ("texticregexeq", operator::<true, true>),
    ("texticregexne", operator::<true, false>),
    ("nameregexeq", operator::<false, true>),
    ("nameregexne", operator::<false, false>),
    ("nameicregexeq", operator::<true, true>),
    ("nameicregexne", operator::<true, false>),
];

/// The overloads of a function differ only in how many of its last arguments they leave out.
const SEARCHES: Table = &[
    ("regexp_like", like),
    ("regexp_like_no_flags", like),
    ("regexp_match", first_match),
    ("regexp_match_no_flags", first_match),
    ("regexp_count", count),
    ("regexp_count_no_flags", count),
    ("regexp_count_no_start", count),
    ("regexp_instr", instr),
    ("regexp_instr_no_subexpr", instr),
    ("regexp_instr_no_flags", instr),
    ("regexp_instr_no_endoption", instr),
    ("regexp_instr_no_n", instr),
    ("regexp_instr_no_start", instr),
    ("regexp_substr", substr),
    ("regexp_substr_no_subexpr", substr),
    ("regexp_substr_no_flags", substr),
    ("regexp_substr_no_n", substr),
    ("regexp_substr_no_start", substr),
    ("regexp_split_to_array", split_to_array),
    ("regexp_split_to_array_no_flags", split_to_array),
    ("textregexreplace", replace_with_flags),
    ("textregexreplace_noopt", replace_with_flags),
    ("textregexreplace_extended", replace_from),
    ("textregexreplace_extended_no_flags", replace_from),
    ("textregexreplace_extended_no_n", replace_from),
    scalar!("textregexsubstr", |call; text: &str, pattern: &str| first_group(call, text, pattern)),
    // substring(text similar pattern escape c)
    scalar!("sql2074", |call; text: &str, pattern: &str, escape: &str| {
        first_group(call, text, &super::pattern::similar(pattern, escape)?)
    }),
];

fn argument<'a, T: FromDatum<'a>>(args: &[&'a Datum], at: usize, default: T) -> SqlResult<T> {
    args.get(at).map_or(Ok(default), |arg| T::from_datum(arg))
}

/// An integer argument that must be at least `least`, which is also its default.
fn parameter(args: &[&Datum], at: usize, name: &str, least: i32) -> SqlResult<usize> {
    let value = argument(args, at, least)?;
    if value < least { Err(invalid_parameter(name, value)) } else { Ok(value as usize) }
}

fn invalid_parameter(name: &str, value: impl std::fmt::Display) -> SqlError {
    SqlError::invalid_parameter(format!("invalid value for parameter \"{name}\": {value}"))
}

/// The text, the pattern and the flags of a call.
struct Search<'a> {
    text: &'a str,
    pattern: &'a str,
    options: Options,
    /// The flag `g`.
    global: bool,
}

impl<'a> Search<'a> {
    fn new(args: &[&'a Datum], flags_at: usize) -> SqlResult<Search<'a>> {
        let (mut options, mut global) = (Options::default(), false);
        for letter in argument(args, flags_at, "")?.chars() {
            if letter == 'g' {
                global = true;
            } else if !options.apply_flag(letter) {
                return Err(SqlError::invalid_parameter(format!("invalid regular expression option: \"{letter}\"")));
            }
        }
        Ok(Search { text: argument(args, 0, "")?, pattern: argument(args, 1, "")?, options, global })
    }

    fn not_global(self, function: &str) -> SqlResult<Search<'a>> {
        if self.global {
            return Err(SqlError::invalid_parameter(format!("{function}() does not support the \"global\" option")));
        }
        Ok(self)
    }

    fn is_match(&self, call: &Call<'_>) -> SqlResult<bool> {
        let regex = Regex::new(self.pattern, self.options.under(call.collation()))?;
        Matcher::new(&regex, self.text, call.ctx)?.is_match()
    }

    /// Visits the matches from the character `start` on, counted from 1. After an empty match the search skips a character.
    fn each_match(
        &self,
        call: &Call<'_>,
        start: usize,
        mut visit: impl FnMut(Span, &Captures) -> SqlResult<ControlFlow<()>>,
    ) -> SqlResult<()> {
        let regex = Regex::new(self.pattern, self.options.under(call.collation()))?;
        if start > 1 && start - 1 > char_count(self.text) {
            return Ok(());
        }
        let mut matcher = Matcher::new(&regex, self.text, call.ctx)?;
        let mut from = char_end(self.text, start - 1);
        while let Some((start, end)) = matcher.find(from)?
            && visit((start, end), matcher.captures())?.is_continue()
        {
            from = if end > start { end } else { end + self.text[end..].chars().next().map_or(1, char::len_utf8) };
        }
        Ok(())
    }

    /// The `n`th match, counted from 1.
    fn nth(&self, call: &Call<'_>, start: usize, n: usize) -> SqlResult<Option<Captures>> {
        let (mut seen, mut found) = (0, None);
        self.each_match(call, start, |_, captures| {
            seen += 1;
            found = (seen == n).then(|| captures.clone());
            Ok(stop_if(seen == n))
        })?;
        Ok(found)
    }

    fn piece(&self, span: Option<Span>) -> Datum {
        span.map_or(Datum::Null, |(start, end)| Datum::text(&self.text[start..end]))
    }

    fn groups_array(&self, captures: &Captures) -> Datum {
        Datum::array(SqlType::TEXT, groups(captures).iter().map(|span| self.piece(*span)).collect())
    }
}

fn stop_if(condition: bool) -> ControlFlow<()> {
    if condition { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
}

/// The groups of a match. A pattern without groups has the whole match as its only one.
fn groups(captures: &Captures) -> &[Option<Span>] {
    &captures[usize::from(captures.len() > 1)..]
}

/// Group 0 is the whole match.
fn group(captures: &Captures, number: usize) -> Option<Span> {
    if number == 0 { captures[0] } else { groups(captures).get(number - 1).copied().flatten() }
}

fn operator<const IGNORE_CASE: bool, const WANTED: bool>(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    let search = Search { options: Options::ignoring_case(IGNORE_CASE), ..Search::new(args, 2)? };
    Ok(Datum::Bool(search.is_match(call)? == WANTED))
}

fn like(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    Search::new(args, 2)?.not_global("regexp_like")?.is_match(call).map(Datum::Bool)
}

fn first_match(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    let search = Search::new(args, 2)?.not_global("regexp_match");
    let search = search.map_err(|error| error.with_hint("Use the regexp_matches function instead."))?;
    Ok(search.nth(call, 1, 1)?.map_or(Datum::Null, |captures| search.groups_array(&captures)))
}

fn first_group(call: &Call<'_>, text: &str, pattern: &str) -> SqlResult<Datum> {
    let search = Search { text, pattern, options: Options::default(), global: false };
    Ok(search.piece(search.nth(call, 1, 1)?.and_then(|captures| group(&captures, 1))))
}

/// The rows of `regexp_matches`.
pub(crate) fn all_matches(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Vec<Datum>> {
    let search = Search::new(args, 2)?;
    let (mut rows, mut elements) = (Vec::new(), 0);
    search.each_match(call, 1, |_, captures| {
        elements += groups(captures).len() as i64;
        if elements > ELEMENTS_MAX {
            return Err(too_large());
        }
        rows.push(search.groups_array(captures));
        Ok(stop_if(!search.global))
    })?;
    Ok(rows)
}

fn count(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    let (start, mut count) = (parameter(args, 2, "start", 1)?, 0);
    Search::new(args, 3)?.not_global("regexp_count")?.each_match(call, start, |_, _| {
        count += 1;
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(Datum::Int4(count))
}

fn instr(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    let (start, n) = (parameter(args, 2, "start", 1)?, parameter(args, 3, "n", 1)?);
    let end_option = parameter(args, 4, "endoption", 0)?;
    if end_option > 1 {
        return Err(invalid_parameter("endoption", end_option));
    }
    let number = parameter(args, 6, "subexpr", 0)?;
    let search = Search::new(args, 5)?.not_global("regexp_instr")?;
    let span = search.nth(call, start, n)?.and_then(|captures| group(&captures, number));
    let offset = span.map(|(start, end)| if end_option == 1 { end } else { start });
    Ok(Datum::Int4(offset.map_or(0, |offset| char_count(&search.text[..offset]) as i32 + 1)))
}

fn substr(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    let (start, n) = (parameter(args, 2, "start", 1)?, parameter(args, 3, "n", 1)?);
    let number = parameter(args, 5, "subexpr", 0)?;
    let search = Search::new(args, 4)?.not_global("regexp_substr")?;
    Ok(search.piece(search.nth(call, start, n)?.and_then(|captures| group(&captures, number))))
}

fn split_to_array(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    Ok(Datum::array(SqlType::TEXT, split(call, args, "regexp_split_to_array")?))
}

/// The pieces between the matches.
pub(crate) fn split(call: &Call<'_>, args: &[&Datum], function: &str) -> SqlResult<Vec<Datum>> {
    let search = Search::new(args, 2)?.not_global(function)?;
    let (mut pieces, mut from) = (Vec::new(), 0);
    search.each_match(call, 1, |(start, end), _| {
        // An empty match does not split at the ends of the text or right after another match.
        if start < search.text.len() && end > from {
            pieces.push(Datum::text(&search.text[from..start]));
            from = end;
        }
        if pieces.len() as i64 >= ELEMENTS_MAX { Err(too_large()) } else { Ok(ControlFlow::Continue(())) }
    })?;
    pieces.push(Datum::text(&search.text[from..]));
    Ok(pieces)
}

/// `regexp_replace(text, pattern, replacement [, flags])`
fn replace_with_flags(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    let looks_like_start = argument(args, 3, "")?.starts_with(|c: char| c.is_ascii_digit());
    let search = Search::new(args, 3).map_err(|error| match looks_like_start {
        true => error.with_hint(
            "If you meant to use regexp_replace() with a start parameter, cast the fourth argument to integer explicitly.",
        ),
        false => error,
    })?;
    replace(call, &search, argument(args, 2, "")?, 1, usize::from(!search.global))
}

/// `regexp_replace(text, pattern, replacement, start [, n [, flags]])`
fn replace_from(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    let start = parameter(args, 3, "start", 1)?;
    let n = if args.len() > 4 { parameter(args, 4, "n", 0)? } else { 1 };
    replace(call, &Search::new(args, 5)?, argument(args, 2, "")?, start, n)
}

/// Replaces the `n`th match from the character `start` on, or every match if `n` is 0.
fn replace(call: &Call<'_>, search: &Search<'_>, replacement: &str, start: usize, n: usize) -> SqlResult<Datum> {
    let mut out = String::with_capacity(search.text.len());
    let (mut seen, mut copied) = (0, 0);
    search.each_match(call, start, |(start, end), captures| {
        seen += 1;
        if n == 0 || seen == n {
            out.push_str(&search.text[copied..start]);
            expand(&mut out, replacement, search.text, captures)?;
            copied = end;
        }
        Ok(stop_if(seen == n))
    })?;
    out.push_str(&search.text[copied..]);
    Ok(Datum::text(out))
}

/// Appends a replacement, in which `\1` to `\9` stand for groups, `\&` for the match and `\\` for a backslash.
fn expand(out: &mut String, replacement: &str, text: &str, captures: &Captures) -> SqlResult<()> {
    let captured = |number: usize| captures.get(number).copied().flatten().map_or("", |(start, end)| &text[start..end]);
    let mut rest = replacement;
    while let Some((before, after)) = rest.split_once('\\') {
        let (inserted, skipped) = match after.as_bytes().first() {
            Some(digit @ b'1'..=b'9') => (captured(usize::from(digit - b'0')), 1),
            Some(b'&') => (captured(0), 1),
            Some(b'\\') => ("\\", 1),
            _ => ("\\", 0),
        };
        out.extend([before, inserted]);
        check_length(out.len())?;
        rest = &after[skipped..];
    }
    out.push_str(rest);
    check_length(out.len())
}
