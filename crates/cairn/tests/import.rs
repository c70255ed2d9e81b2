//! `cairn import` and `cairn export` against a real process.
