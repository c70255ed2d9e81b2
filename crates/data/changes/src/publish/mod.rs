//! The publishing side of PostgreSQL's logical replication.
//!
//! ```text
//! ChangeStream ─► output plugin ─► Decoder ─► a replication connection, or pg_logical_slot_get_changes
//!                                    │
//!                                 SlotHold ─► the slot's row and its protected timestamp
//! ```

mod command;
mod decoder;
mod encoder;
mod hold;
mod maintenance;
mod pgoutput;
mod plugin;
mod plugin_registry;
mod positions;
mod quiet;
mod route;
mod slot;
mod slots;
mod test_decoding;
mod wal2json;

pub use self::command::{Command, SnapshotAction};
pub use self::decoder::{Decoder, DecoderOptions};
pub use self::encoder::Message;
pub use self::hold::SlotHold;
pub use self::maintenance::maintain;
pub use self::plugin::PluginOptions;
pub use self::slot::{Holder, Slot};
pub use self::slots::{NewSlot, SlotFlags, SlotSession, TemporarySlots, list};
