//! Runs the program `testbed`. The tests that start nodes fail without the `cairn` that `make test` builds beside it.

mod bench;
mod cluster;
mod program;
