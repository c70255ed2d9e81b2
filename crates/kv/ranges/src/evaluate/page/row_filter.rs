//! The push-down programs of a request, which decide what is returned for each row.

use bytes::{Bytes, BytesMut};
use columnar::fragment::Fragment;
use columnar::program::{Program, Runner};
use rpc::range::{ReadOp, ScanOp};
use rpc::{KvError, KvResult};
use sqlstate::SqlError;

/// Consecutive reads with the same program share one filter, which is listed with the position of the first.
pub struct RowFilters(Vec<(usize, RowFilter)>);

impl RowFilters {
    pub fn of(reads: &[ReadOp]) -> KvResult<RowFilters> {
        let (mut filters, mut previous) = (Vec::with_capacity(1), None);
        for (position, op) in reads.iter().enumerate() {
            let program = match op {
                ReadOp::Get { program, .. } | ReadOp::Scan(ScanOp { program, .. }) => program.as_ref(),
                ReadOp::Writer { .. } => None,
            };
            if previous.replace(program) != Some(program) {
                filters.push((position, RowFilter::new(program)?));
            }
        }
        Ok(RowFilters(filters))
    }

    /// The filter of the read at `position`.
    pub fn at(&mut self, position: usize) -> &mut RowFilter {
        let after = self.0.partition_point(|(first, _)| *first <= position);
        &mut self.0[after - 1].1
    }
}

/// The push-down program or the fragment of one read, if it has one.
pub struct RowFilter {
    pushed: Option<Pushed>,
    tuple: Vec<u8>,
    values: Values,
}

/// Copies the values of a response into shared buffers, which is cheaper than an allocation for each.
#[derive(Default)]
struct Values {
    buffer: BytesMut,
    total_bytes: usize,
}

impl Values {
    /// A value that the caller retains pins at most this much memory.
    const BUFFER_BYTES_MAX: usize = 8 << 10;

    #[inline]
    fn copy(&mut self, value: &[u8]) -> Bytes {
        let earlier_bytes = self.total_bytes;
        self.total_bytes += value.len();
        if self.buffer.capacity() < value.len() {
            let bytes = (2 * earlier_bytes).min(Values::BUFFER_BYTES_MAX);
            if bytes < 8 * value.len() {
                return Bytes::copy_from_slice(value);
            }
            self.buffer = BytesMut::with_capacity(bytes);
        }
        self.buffer.extend_from_slice(value);
        self.buffer.split().freeze()
    }
}

enum Pushed {
    Program(Box<Runner>),
    Fragment(Box<Fragment>),
}

impl RowFilter {
    pub fn new(program: Option<&Bytes>) -> KvResult<RowFilter> {
        let pushed = program.map(|bytes| Pushed::decode(bytes)).transpose()?;
        Ok(RowFilter { pushed, tuple: Vec::new(), values: Values::default() })
    }

    pub fn fragment(&self) -> Option<&Fragment> {
        if let Some(Pushed::Fragment(fragment)) = &self.pushed { Some(fragment) } else { None }
    }

    pub fn is_present(&self) -> bool {
        self.pushed.is_some()
    }

    /// The value to return for a row, or `None` if the program filters it out. A fragment returns no row by itself.
    pub fn pass(&mut self, key: &[u8], value: &[u8]) -> KvResult<Option<Bytes>> {
        let runner = match &mut self.pushed {
            None => return Ok(Some(self.values.copy(value))),
            Some(Pushed::Fragment(_)) => return Ok(None),
            Some(Pushed::Program(runner)) => runner,
        };
        self.tuple.clear();
        let passes = runner.run(key, value, &mut self.tuple).map_err(evaluation_error)?;
        Ok(passes.then(|| self.values.copy(&self.tuple)))
    }
}

impl Pushed {
    fn decode(bytes: &[u8]) -> KvResult<Pushed> {
        let refused = |what: &str| KvError::NotSupported { what: what.to_owned() };
        let malformed = |_| refused("a push-down program that cannot be read");
        if let Some(fragment) = Fragment::decode(bytes).map_err(malformed)? {
            return Ok(Pushed::Fragment(Box::new(fragment)));
        }
        let program = Program::decode(bytes).map_err(malformed)?;
        Ok(Pushed::Program(Box::new(Runner::new(
            program.ok_or_else(|| refused("push-down programs of this version"))?,
        ))))
    }
}

pub fn evaluation_error(error: SqlError) -> KvError {
    KvError::Evaluation { error: error.encode().into() }
}
