//! Durable background jobs with leases and checkpoints.
