//! Row TTL on a fake cluster.
