//! The kinds of jobs, and the start of their runner.
