//! The buffer for the rows of a running statement.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use executor::{Batch, RowBuffer};
use txn::{Scratch, ScratchFile};
use types::Datum;

/// More than the buffer keeps in memory.
const LARGE_BYTES: usize = 4 << 20;

/// A file that accepts this many bytes, and returns none of them.
#[derive(Clone, Copy)]
struct Broken(usize);

impl Scratch for Broken {
    fn create(&self) -> io::Result<Box<dyn ScratchFile>> {
        Ok(Box::new(*self))
    }
}

impl ScratchFile for Broken {
    fn append(&mut self, bytes: &[u8]) -> io::Result<u64> {
        self.0 = self.0.checked_sub(bytes.len()).ok_or(io::ErrorKind::StorageFull)?;
        Ok(0)
    }

    fn read(&self, _offset: u64, _bytes: usize) -> io::Result<Bytes> {
        Ok(Bytes::new())
    }
}

#[test]
fn rows_that_cannot_be_kept_are_an_error_and_not_fewer_rows() {
    let too_many = || Batch::from(vec![vec![Datum::text("x".repeat(LARGE_BYTES))]]);
    let disk = |room| Some(Arc::new(Broken(room)) as Arc<dyn Scratch>);
    assert_eq!(RowBuffer::default().push(too_many(), None).unwrap_err().state(), "53200");
    assert_eq!(RowBuffer::default().push(too_many(), disk(0).as_ref()).unwrap_err().state(), "53100");
    let mut held = RowBuffer::default();
    held.push(too_many(), disk(usize::MAX).as_ref()).unwrap();
    assert_eq!(held.pop().unwrap_err().state(), "XX001");
}
