//! Charges the responses of a broker to a memory budget, before `rskafka` allocates their buffers.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use env::sync::Mutex;
use env::{Budget, BudgetExceeded, Reservation};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A response up to this size is not charged, so that a busy node does not lose acknowledgements and repeat their batches.
const SMALL_BYTES: usize = 16 << 10;

/// The memory of a response and its decoded form, as a multiple of its size.
const EXPANSION: usize = 8;

/// The memory of the latest response on a connection, which has one request at a time.
#[derive(Clone)]
pub(super) struct Meter {
    budget: Budget,
    latest: Arc<Mutex<Reservation>>,
}

impl Meter {
    pub fn new(budget: &Budget) -> Meter {
        Meter { budget: budget.clone(), latest: Arc::new(Mutex::new(budget.reservation())) }
    }

    /// Hands the memory of the latest response to the caller.
    pub fn take(&self) -> Reservation {
        std::mem::replace(&mut self.latest.lock(), self.budget.reservation())
    }

    fn charge(&self, size: usize) -> Result<(), BudgetExceeded> {
        let mut latest = self.latest.lock();
        latest.clear();
        latest.grow(if size > SMALL_BYTES { size.saturating_mul(EXPANSION) } else { 0 })
    }
}

/// A stream that fails at the length prefix of a response for which there is no memory.
pub(super) struct Metered<S> {
    stream: S,
    meter: Meter,
    /// The bytes of the next length prefix that have arrived.
    prefix: Vec<u8>,
    /// The bytes of the current response that have not arrived.
    remaining: usize,
}

impl<S> Metered<S> {
    pub fn new(stream: S, meter: Meter) -> Metered<S> {
        Metered { stream, meter, prefix: Vec::new(), remaining: 0 }
    }

    fn follow(&mut self, mut bytes: &[u8]) -> Result<(), BudgetExceeded> {
        loop {
            let body = self.remaining.min(bytes.len());
            self.remaining -= body;
            let Some((byte, rest)) = bytes[body..].split_first() else { return Ok(()) };
            bytes = rest;
            self.prefix.push(*byte);
            if let Ok(prefix) = self.prefix[..].try_into() {
                self.remaining = u32::from_be_bytes(prefix) as usize;
                self.prefix.clear();
                self.meter.charge(self.remaining)?;
            }
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Metered<S> {
    fn poll_read(mut self: Pin<&mut Self>, task: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let start = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(task, buffer))?;
        Poll::Ready(self.follow(&buffer.filled()[start..]).map_err(|error| {
            buffer.set_filled(start);
            io::Error::new(io::ErrorKind::OutOfMemory, format!("there is no memory for its response: {error}"))
        }))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Metered<S> {
    fn poll_write(mut self: Pin<&mut Self>, task: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(task, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(task)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(task)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    #[tokio::test]
    async fn a_response_is_charged_from_its_prefix_until_it_is_taken() {
        let (sizes, budget) = ([0, SMALL_BYTES, 100_000, 200_000], Budget::new(1 << 20));
        let frames = sizes.map(|size| [&(size as u32).to_be_bytes()[..], &vec![0xff; size]].concat()).concat();
        let meter = Meter::new(&budget);
        let mut stream = Metered::new(&frames[..], meter.clone());
        for charged in [0, 0, 800_000] {
            let size = [stream.read_u16().await.unwrap(), stream.read_u16().await.unwrap()].map(usize::from);
            assert_eq!(budget.used_bytes(), charged);
            stream.read_exact(&mut vec![0; size[0] << 16 | size[1]]).await.unwrap();
            drop(meter.take());
            assert_eq!(budget.used_bytes(), 0);
        }
        assert_eq!(stream.read_u32().await.unwrap_err().kind(), io::ErrorKind::OutOfMemory);
    }
}
