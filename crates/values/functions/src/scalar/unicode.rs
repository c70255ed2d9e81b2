//! Unicode normalization, and the extension unaccent.

use sqlstate::{SqlError, SqlResult};
use types::Datum;
use types::convert::FromDatum;
use types::text_search::UNACCENT_DICTIONARY;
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
        _ => Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "unaccent supports only the dictionary \"unaccent\"")),
    }),
]];

fn normalize(text: &str, form: &str) -> SqlResult<String> {
    Ok(match &form.to_ascii_uppercase()[..] {
        "NFC" => text.nfc().collect(),
        "NFD" => text.nfd().collect(),
        "NFKC" => text.nfkc().collect(),
        "NFKD" => text.nfkd().collect(),
        _ => {
            return Err(SqlError::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                format!("invalid normalization form: {form}"),
            ));
        }
    })
}
