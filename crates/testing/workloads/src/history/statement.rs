//! The statements of which the history workloads consist, whichever interface runs them.

/// The simulator's key-value client uses the number as the id of a table, so no two workloads share one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Table(pub u32);

/// The value of a row.
pub type Numbers = Vec<u32>;

/// The key of a row, or a prefix of such keys. It has at most two columns.
#[derive(Clone, Debug)]
pub struct RowKey {
    pub table: Table,
    pub columns: Vec<u32>,
}

impl RowKey {
    pub fn new(table: Table, columns: &[u32]) -> RowKey {
        assert!(columns.len() <= 2, "a key has at most two columns");
        RowKey { table, columns: columns.to_vec() }
    }
}

/// Each statement is atomic. A read returns the values of the rows that it has found, and most writes return nothing.
/// With `locks`, the row is locked before it is read. An UPDATE of SQL always does that.
#[derive(Clone, Debug)]
pub enum Statement {
    Get {
        row: RowKey,
        locks: bool,
    },
    /// Reads those of the rows that exist.
    GetAll(Vec<RowKey>),
    /// Reads the rows whose keys have this prefix.
    Scan(RowKey),
    /// Reads the row with the highest key.
    Last(Table),
    /// Writes a row that is expected to be new.
    Insert(RowKey, Numbers, Uniqueness),
    /// Writes a row, which may exist.
    Put(RowKey, Numbers),
    Delete(RowKey),
    /// Adds a number to the end of a row, which is created if it does not exist.
    Append {
        row: RowKey,
        number: u32,
        locks: bool,
    },
    /// Replaces the only number of a row if it is `from`, and then returns the row.
    Swap {
        row: RowKey,
        from: u32,
        to: u32,
        locks: bool,
    },
}

impl Statement {
    /// The table of its first row.
    pub fn table(&self) -> Table {
        match self {
            Statement::Get { row, .. }
            | Statement::Scan(row)
            | Statement::Insert(row, ..)
            | Statement::Put(row, _)
            | Statement::Delete(row)
            | Statement::Append { row, .. }
            | Statement::Swap { row, .. } => row.table,
            Statement::GetAll(rows) => rows[0].table,
            Statement::Last(table) => *table,
        }
    }
}

/// How the key-value interface makes sure that a key is new. SQL makes this choice itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Uniqueness {
    /// The write is blind.
    Assumed,
    CheckedAtCommit,
    /// The key is also locked implicitly, as in a large transaction.
    Locked,
}

/// Two tables that spread increasing ids over ranges.
pub struct Spread {
    pub tables: [Table; 2],
}

/// Parts of each table.
const BUCKETS: u32 = 3;

impl Spread {
    pub fn key(&self, number: u32) -> RowKey {
        RowKey::new(self.tables[number as usize % 2], &[number / 2 % BUCKETS, number])
    }

    /// The initial split keys, for three ranges.
    pub fn split_keys(&self) -> Vec<RowKey> {
        self.tables.map(|table| RowKey::new(table, &[1])).into()
    }

    pub fn more_split_keys(&self) -> Vec<RowKey> {
        let bucket = |bucket: u32| self.tables.map(|table| RowKey::new(table, &[bucket]));
        let numbers = (0..16).map(|number| self.key(3 * number));
        (0..BUCKETS).flat_map(bucket).chain(numbers).collect()
    }
}
