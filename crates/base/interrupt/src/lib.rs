//! Checkpoints at which a computation is cancelled, limited or moved off its worker.
