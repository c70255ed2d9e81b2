//! Reads the tab-separated tables that are compiled into the program.

/// The fields of each line.
pub fn lines(text: &'static str) -> impl Iterator<Item = Vec<&'static str>> {
    text.lines().map(|line| line.split('\t').collect())
}

/// Panics if the field is not a number, which is a bug in the table.
pub fn number<T: std::str::FromStr>(text: &str) -> T {
    text.parse().unwrap_or_else(|_| panic!("a number is expected in a data table, not {text:?}"))
}
