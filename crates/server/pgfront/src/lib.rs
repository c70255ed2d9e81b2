//! # The PostgreSQL wire protocol
//!
//! One [`Front`] per node, one [`Front::serve`] per connection. It speaks protocol 3.0 (3.2 is negotiated
//! down) over any byte stream and turns messages into calls of [`sql::session`].
//!
//! ```text
//! negotiation.rs (TLS) ─ startup.rs ─ authentication.rs, scram.rs
//! socket ─ wire.rs ─ frontend.rs (decode) ─ connection.rs (the loop) ─ sql::session
//!                    backend.rs (encode)  ─ output.rs (streams rows)
//! ```
//!
//! ## What the loop guarantees
//! * Responses are buffered and written once per turn: a prepared point select is one read and one write.
//! * A message is decoded into references to its bytes, and the response is encoded in the buffer that is written.
//! * Rows are sent as they are produced. A slow client blocks its statement, and does not fill the node's memory.
//! * A statement whose client has disconnected gets a few seconds to finish, and is then cancelled.
//! * A message is decoded only inside its own length, every count and string is checked, and memory is taken
//!   for bytes that have arrived, never for bytes that a length field promises.
//!
//! `pgwire` encodes the server's less frequent messages. The decoder of client messages is our own, because pgwire's reads past the
//! end of a message and accepts invalid UTF-8.

// The future of a client's session nests the futures of everything that it may run.
#![recursion_limit = "256"]

mod account;
mod authentication;
mod backend;
mod connection;
mod front;
mod frontend;
pub mod fuzzing;
mod negotiation;
mod output;
mod replication;
mod rows;
mod scram;
mod startup;
mod transcode;
mod wire;

pub use account::{Account, Credential};
pub use front::{Front, Gateway, Limits};
pub use scram::password_matches;
