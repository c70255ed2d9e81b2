//! Functions of texts that need no copy: their results are slices of a column's bytes.

use functions::Expr;
use types::word::Kind;
use types::{CastMethod, Datum, SqlType};

use crate::chunk::Chunk;
use crate::column::Texts;
use crate::words::Words;

/// The values of a column of texts, or of casts and substrings of one. None of these can fail. `None` for any other expression.
pub(crate) fn slices<'c>(expr: &Expr, chunk: &'c Chunk) -> Option<Texts<'c>> {
    use SqlType as T;
    let each = |text: &Expr, part: &dyn Fn(&'c [u8]) -> &'c [u8]| {
        let mut texts = slices(text, chunk)?;
        texts.iter_mut().flatten().for_each(|text| *text = part(text));
        Some(texts)
    };
    match expr {
        Expr::Column { index, ty } if matches!(ty.base(), T::TEXT | T::VARCHAR | T::BPCHAR) => {
            chunk.columns[*index].texts(chunk.len)
        }
        Expr::Cast { arg, method, ty, .. } if ty.base() == T::TEXT => match (arg.ty().base(), method) {
            (T::VARCHAR, CastMethod::Relabel) => slices(arg, chunk),
            (T::BPCHAR, CastMethod::Function) => each(arg, &without_padding),
            _ => None,
        },
        Expr::Call { function, args, .. } => {
            let (text, counts) = args.split_first()?;
            let count = |at: usize| match counts.get(at)? {
                Expr::Const { value: Datum::Int4(count), .. } => usize::try_from(*count).ok(),
                _ => None,
            };
            let (skipped, kept) = match functions::by_id(*function)?.source {
                "text_left" => (0, count(0)?),
                "text_substr" => (count(0)?.checked_sub(1)?, count(1)?),
                "text_substr_no_len" => (count(0)?.checked_sub(1)?, usize::MAX),
                _ => return None,
            };
            each(text, &|text| split_at_char(split_at_char(text, skipped).1, kept).0)
        }
        _ => None,
    }
}

/// `length(text)`; `None` for any other call.
pub(crate) fn lengths(expr: &Expr, chunk: &Chunk) -> Option<Words> {
    let Expr::Call { function, args, .. } = expr else { return None };
    let texts =
        slices(args.first().filter(|_| functions::by_id(*function).is_some_and(|it| it.source == "textlen"))?, chunk)?;
    Some(words_of(&texts, Kind::Int4, |text| text.iter().filter(|byte| starts_char(**byte)).count() as i64))
}

/// A word for each text that is not NULL.
#[inline]
pub(crate) fn words_of(texts: &Texts<'_>, kind: Kind, word: impl Fn(&[u8]) -> i64) -> Words {
    let nulls = texts.contains(&None).then(|| texts.iter().map(Option::is_none).collect());
    Words { kind, values: texts.iter().map(|text| text.map_or(0, &word)).collect(), nulls }
}

/// `None` if a text is not UTF-8.
pub(crate) fn to_values(texts: &Texts<'_>) -> Option<Vec<Datum>> {
    texts.iter().map(|text| text.map_or(Some(Datum::Null), |text| str::from_utf8(text).ok().map(Datum::text))).collect()
}

/// A char(n) without its trailing blanks. They are often many, so they are skipped a word at a time.
#[inline]
pub(crate) fn without_padding(mut text: &[u8]) -> &[u8] {
    while let Some((rest, last)) = text.split_last_chunk::<8>() {
        match u64::from_le_bytes(*last) ^ u64::from_le_bytes([b' '; 8]) {
            0 => text = rest,
            others => return &text[..text.len() - others.leading_zeros() as usize / 8],
        }
    }
    &text[..text.iter().rposition(|byte| *byte != b' ').map_or(0, |last| last + 1)]
}

#[inline]
fn starts_char(byte: u8) -> bool {
    byte & 0xc0 != 0x80
}

fn split_at_char(text: &[u8], count: usize) -> (&[u8], &[u8]) {
    let mut starts = text.iter().enumerate().filter(|(_, byte)| starts_char(**byte));
    text.split_at(starts.nth(count).map_or(text.len(), |(at, _)| at))
}
