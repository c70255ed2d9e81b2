//! A tool that measures and breaks clusters of real processes.

fn main() {}
