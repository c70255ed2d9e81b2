//! Unicode normalization, and the extension unaccent.

use std::sync::LazyLock;

use unicode_normalization::UnicodeNormalization;

use crate::builtin::text_search::UNACCENT_DICTIONARY;
use crate::native::{FromDatum, Table, scalar};
use crate::table::StaticMap;
use crate::{Datum, EvalError, EvalResult};

pub(super) const FUNCTIONS: &[Table] = &[&[
    scalar!("unicode_normalize_func", |text: &str, form: &str| normalize(text, form)),
    scalar!("unicode_is_normalized", |text: &str, form: &str| normalize(text, form)? == text),
    ("unaccent_dict", |_, args| match args {
        [text] => Ok(unaccent(FromDatum::from_datum(text)?)),
        [Datum::Oid(dictionary), text] if *dictionary == UNACCENT_DICTIONARY.0 => {
            Ok(unaccent(FromDatum::from_datum(text)?))
        }
        _ => Err(EvalError::new(sqlstate::FEATURE_NOT_SUPPORTED, "unaccent supports only the dictionary \"unaccent\"")),
    }),
]];

/// The replacement of each character that has one. That of a combining mark is empty.
static RULES: LazyLock<StaticMap<char, &str>> = LazyLock::new(|| {
    let rule = |line: &'static str| Some((line.chars().next()?, line.split_once('\t').map_or("", |(_, to)| to.trim())));
    include_str!("../../data/unaccent.tsv").lines().filter_map(rule).collect()
});

fn unaccent(text: &str) -> Datum {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match RULES.get(&c) {
            Some(replacement) => out.push_str(replacement),
            None => out.push(c),
        }
    }
    Datum::text(out)
}

fn normalize(text: &str, form: &str) -> EvalResult<String> {
    Ok(match &form.to_ascii_uppercase()[..] {
        "NFC" => text.nfc().collect(),
        "NFD" => text.nfd().collect(),
        "NFKC" => text.nfkc().collect(),
        "NFKD" => text.nfkd().collect(),
        _ => {
            return Err(EvalError::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                format!("invalid normalization form: {form}"),
            ));
        }
    })
}
