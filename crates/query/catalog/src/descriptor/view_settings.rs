//! The settings under which an incremental view is computed.
//!
//! The storage parameter `settings` lists them, as in `timezone=Europe/Oslo; datestyle=ISO, DMY`. Each of the others has its default.

use sqlstate::{SqlError, SqlResult};

use super::TableDescriptor;

/// The name of the storage parameter.
pub const VIEW_SETTINGS: &str = "settings";

/// The built-in settings, besides `search_path`, on which the value of an expression can depend, each with its default. Even
/// immutable expressions depend on them, such as a cast from `bytea` to `text`.
pub const VALUE_SETTINGS: [(&str, &str); 11] = [
    ("timezone", "UTC"),
    ("datestyle", "ISO, MDY"),
    ("intervalstyle", "postgres"),
    ("extra_float_digits", "1"),
    ("bytea_output", "hex"),
    ("array_nulls", "on"),
    ("quote_all_identifiers", "off"),
    ("default_text_search_config", "pg_catalog.english"),
    ("lc_monetary", "C"),
    ("lc_numeric", "C"),
    ("lc_time", "C"),
];

impl TableDescriptor {
    /// The view's value of each of the [`VALUE_SETTINGS`].
    pub fn value_settings(&self) -> SqlResult<[(&'static str, &str); 11]> {
        let mut settings = VALUE_SETTINGS;
        for item in self.option(VIEW_SETTINGS).into_iter().flat_map(|list| list.split(';')) {
            let find = |name: &str| VALUE_SETTINGS.iter().position(|it| it.0.eq_ignore_ascii_case(name.trim()));
            let Some((position, value)) = item.split_once('=').and_then(|(name, value)| Some((find(name)?, value)))
            else {
                let message = format!("invalid item in parameter \"{VIEW_SETTINGS}\": \"{}\"", item.trim());
                let names = VALUE_SETTINGS.map(|(name, _)| name).join(", ");
                let hint = format!("Separate items of the form name=value by semicolons. The names are {names}.");
                return Err(SqlError::invalid_parameter(message).with_hint(hint));
            };
            settings[position].1 = value.trim();
        }
        Ok(settings)
    }
}
