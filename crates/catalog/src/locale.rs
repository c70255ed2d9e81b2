//! Names of locales, as CREATE DATABASE and the `lc_*` settings take them.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Locale {
    /// `C` or `POSIX`.
    C,
    /// `C.UTF-8`, Cairn's own: text sorts by code point, and case follows Unicode.
    CUtf8,
    /// A language and territory, such as `en_US.UTF-8`. Cairn has no data for these.
    Regional,
}

impl Locale {
    /// Returns `None` if `name` does not have the form of a locale's name. The empty name is the server's default.
    pub fn parse(name: &str) -> Option<Locale> {
        if matches!(name, "C" | "POSIX") {
            return Some(Locale::C);
        }
        if name.is_empty() || ["C.UTF-8", "C.utf8"].iter().any(|known| known.eq_ignore_ascii_case(name)) {
            return Some(Locale::CUtf8);
        }
        // `en_US.UTF-8` on Unix, `en-US` and `English_United States.1252` on Windows.
        let (language, territory) = name.split_once(['_', '-'])?;
        let is_regional = language.len() >= 2
            && language.chars().all(|c| c.is_ascii_alphabetic())
            && territory.starts_with(|c: char| c.is_ascii_uppercase());
        is_regional.then_some(Locale::Regional)
    }
}
