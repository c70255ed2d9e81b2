//! `cairn backup` and `cairn restore` against real processes.
