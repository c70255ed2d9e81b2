//! Unicode normalization, and the extension unaccent.

use types::convert::FromDatum;
use types::text_search::UNACCENT_DICTIONARY;
use types::{Datum, EvalError, EvalResult};
use unicode_normalization::UnicodeNormalization;

use crate::native::{Table, scalar};
use crate::unaccent::unaccent;

pub(super) const FUNCTIONS: &[Table] = &[&[
    scalar!("unicode_normalize_func", |text: &str, form: &str| normalize(text, form)),
    scalar!("unicode_is_normalized", |text: &str, form: &str| normalize(text, form)? == text),
    ("unaccent_dict", |_, args| match args {
        [text] => Ok(Datum::text(unaccent(FromDatum::from_datum(text)?))),
        [Datum::Oid(dictionary), text] if *dictionary == UNACCENT_DICTIONARY.0 => {
            Ok(Datum::text(unaccent(FromDatum::from_datum(text)?)))
        }
        _ => Err(EvalError::new(sqlstate::FEATURE_NOT_SUPPORTED, "unaccent supports only the dictionary \"unaccent\"")),
    }),
]];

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
