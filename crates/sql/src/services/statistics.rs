//! Stores and loads table statistics, and refreshes them in the background.
