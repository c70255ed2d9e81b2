//! Unicode normalization.

use sqlstate::{SqlError, SqlResult};
use unicode_normalization::UnicodeNormalization;

use crate::native::{Table, scalar};

pub(super) const FUNCTIONS: &[Table] = &[&[
    scalar!("unicode_normalize_func", |text: &str, form: &str| normalize(text, form)),
    scalar!("unicode_is_normalized", |text: &str, form: &str| normalize(text, form)? == text),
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
