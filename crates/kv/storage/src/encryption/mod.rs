//! # Encryption at rest
//!
//! ```text
//!   store key ──wraps──► data keys ──┬─ HMAC with a file's salt ──► file key: AES-256-CTR   RocksDB's files
//!   the operator's       in DIR/KEYS └─ HMAC ─────────────────────► log key:  AES-256-GCM   log records
//! ```
//!
//! No key stream is used twice:
//!
//! * RocksDB only appends to a file, and each file has its own key.
//! * The nonce of a log record is its position. Only recovery makes the log reuse a position, and each start adds a data key.
//!
//! A data key is durable before it is used. The reasons are in docs/internals/decisions/0130-encryption.md.

mod file_cipher;
mod keyring;
mod secret;
mod store_keys;

pub use file_cipher::FileCipher;
pub(crate) use keyring::{HEADER_LEN, Keyring, SEAL_LEN};
pub use store_keys::StoreKeys;
