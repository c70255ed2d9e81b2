//! Receives the data of COPY FROM, and parses each line only in its turn, under the settings that the rows before it have left.

use executor::{Batch, Context};
use functions::PostponedChecks;
use sqlstate::SqlResult;

use crate::rows::RowReader;
use crate::session::Source;

pub(crate) struct SingleLines<'a> {
    source: &'a mut dyn Source,
    reader: RowReader,
    has_all_data: bool,
    pub bytes_received: u64,
}

impl<'a> SingleLines<'a> {
    pub fn new(source: &'a mut dyn Source, reader: RowReader) -> SingleLines<'a> {
        SingleLines { source, reader, has_all_data: false, bytes_received: 0 }
    }

    /// The number of the last line that was read.
    pub fn number(&self) -> u64 {
        self.reader.line()
    }

    /// The fields of the next line that is not rejected; `None` at the end.
    pub async fn next(&mut self, ctx: &Context) -> SqlResult<Option<Batch>> {
        let (mut line, mut checks) = (Batch::default(), PostponedChecks::default());
        while line.is_empty() {
            ctx.yield_if_due().await?;
            if self.reader.next(&ctx.eval(), &mut line, &mut checks)? {
                continue;
            }
            if self.has_all_data {
                return Ok(None);
            }
            let data = self.source.receive().await?;
            self.has_all_data = data.is_none();
            match data {
                Some(data) => {
                    self.bytes_received += data.len() as u64;
                    self.reader.feed(&data)?;
                }
                None => self.reader.finish()?,
            }
        }
        ctx.run_postponed(checks).await?;
        Ok(Some(line))
    }
}
