//! # A node as a member of its cluster
//!
//! A node sends a [`Heartbeat`] to the leader of the system range. The responses carry its peers, the cluster version and the
//! state of the other nodes, which [`Contact`] keeps for the rest of the node. The peers and the version are also stored, so that
//! a restarted node finds its cluster, and [`Rediscovery`] searches for it when those addresses have become stale.
//! [`Generations`] detect a node that runs on an older copy of its directory.
//!
//! `placement` is the other end of these messages. Joining a cluster for the first time is part of `node`.

mod contact;
mod generations;
mod heartbeat;
mod rediscovery;
mod stored;

pub use self::contact::Contact;
pub use self::generations::{Exchange, Generations};
pub use self::heartbeat::{Heartbeat, LocalSessions};
pub use self::rediscovery::{Greeters, Rediscovery, hello};
pub use self::stored::{
    PEERS_KEY, converted_version, keep_peers, keep_version, load_peers, load_version, write_durably,
};
