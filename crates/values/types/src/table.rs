//! Reads the tables in `data/`: lines of tab-separated fields, which `data/extract` generates.

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use crate::Oid;

pub type StaticMap<K, V> = HashMap<K, V, FixedState>;

/// The lines of a table.
pub struct Rows(std::str::Lines<'static>);

impl Rows {
    pub fn of(text: &'static str) -> Rows {
        Rows(text.lines())
    }
}

/// The entries of a table of PostgreSQL's objects, then those of the table of extension objects, whose first field is the
/// name of the extension.
pub(crate) fn read_with_extensions<T>(
    core: &'static str,
    extensions: &'static str,
    read: fn(Option<&'static str>, Fields) -> T,
) -> Vec<T> {
    let core = Rows::of(core).map(|row| read(None, row));
    core.chain(Rows::of(extensions).map(|mut row| read(Some(row.text()), row))).collect()
}

impl Iterator for Rows {
    type Item = Fields;

    fn next(&mut self) -> Option<Fields> {
        Some(Fields(self.0.next()?.split('\t')))
    }
}

/// The fields of a line, read in order. The tables are compiled in, so a malformed one is a bug and panics.
pub struct Fields(std::str::Split<'static, char>);

impl Fields {
    pub fn text(&mut self) -> &'static str {
        self.0.next().expect("each line of a data table has all fields")
    }

    pub fn number<T: std::str::FromStr>(&mut self) -> T {
        let text = self.text();
        text.parse().unwrap_or_else(|_| panic!("a number is expected in a data table, not {text:?}"))
    }

    pub fn oid(&mut self) -> Oid {
        Oid(self.number())
    }

    pub(crate) fn oids(&mut self) -> Box<[Oid]> {
        let list = self.text().split_ascii_whitespace();
        list.map(|oid| Oid(oid.parse().expect("OIDs are numbers in a data table"))).collect()
    }

    pub fn flag(&mut self) -> bool {
        self.text() == "1"
    }

    pub(crate) fn letter(&mut self) -> char {
        self.text().chars().next().expect("a letter is expected in a data table")
    }
}
