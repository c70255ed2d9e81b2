//! Limits the memory of what peers have sent and the log loop has not worked off.
//!
//! Beyond the limit, the transport stops reading the streams that carry entries and snapshots, which slows their senders down.
//! Heartbeats and votes have their own stream, and are always read.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;

use rpc::RaftEnvelope;
use tokio::sync::Notify;

const BYTES_MAX: usize = 16 << 20;
/// With this much in the inbox, further messages are dropped, and raft retransmits them. Only a loop that hangs, or a transport
/// without flow control, gets there.
const DROP_BYTES: usize = 8 * BYTES_MAX;

#[derive(Default)]
pub struct Inflow {
    inbox_bytes: AtomicUsize,
    /// The committed entries that followers have yet to apply.
    unapplied_bytes: AtomicUsize,
    drained: Notify,
}

impl Inflow {
    /// Counts messages that enter the inbox. Returns false if they must be dropped instead.
    pub fn admit(&self, envelopes: &[RaftEnvelope]) -> bool {
        let add = |bytes: usize| (bytes < DROP_BYTES).then(|| bytes + size(envelopes));
        self.inbox_bytes.fetch_update(SeqCst, SeqCst, add).is_ok()
    }

    /// Counts messages that leave the inbox.
    pub fn release(&self, envelopes: &[RaftEnvelope]) {
        if self.inbox_bytes.fetch_sub(size(envelopes), SeqCst) + self.unapplied_bytes.load(SeqCst) >= BYTES_MAX {
            self.drained.notify_waiters();
        }
    }

    pub fn set_unapplied(&self, bytes: usize) {
        if self.unapplied_bytes.swap(bytes, SeqCst) > bytes {
            self.drained.notify_waiters();
        }
    }

    pub fn is_full(&self) -> bool {
        self.inbox_bytes.load(SeqCst) + self.unapplied_bytes.load(SeqCst) >= BYTES_MAX
    }

    pub async fn until_not_full(&self) {
        loop {
            let drained = self.drained.notified();
            if !self.is_full() {
                return;
            }
            drained.await;
        }
    }
}

fn size(envelopes: &[RaftEnvelope]) -> usize {
    envelopes.iter().map(|envelope| size_of::<RaftEnvelope>() + envelope.message.len()).sum()
}
