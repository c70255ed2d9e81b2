//! Unicode normalization and case folding.

use sqlstate::{SqlError, SqlResult};
use unicode_normalization::{UNICODE_VERSION, UnicodeNormalization};

use crate::native::{Table, scalar};

pub(super) const FUNCTIONS: &[Table] = &[&[
    scalar!("casefold", |call; text: &str| fold_case(text, call.collation())),
    scalar!("unicode_assigned", |text: &str| text.chars().all(is_assigned)),
    scalar!("unicode_version", || format!("{}.{}", UNICODE_VERSION.0, UNICODE_VERSION.1)),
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
            return Err(SqlError::invalid_parameter(format!("invalid normalization form: {form}")));
        }
    })
}

fn is_assigned(c: char) -> bool {
    let is_private = matches!(u32::from(c), 0xe000..=0xf8ff | 0xf_0000..=0xf_fffd | 0x10_0000..=0x10_fffd);
    is_private || unicode_normalization::char::is_public_assigned(c)
}

/// As in PostgreSQL, only collations with full case mapping fold more than `lower` does, such as `ß` to `ss`. The dotless i folds to itself.
fn fold_case(text: &str, collation: types::Collation) -> String {
    if !collation.has_full_case_mapping() {
        return types::letter_case::lower_under(collation, text);
    }
    let fold = |part: &str| part.to_lowercase().to_uppercase().chars().flat_map(char::to_lowercase).collect::<String>();
    text.split('ı').map(fold).collect::<Vec<_>>().join("ı")
}
