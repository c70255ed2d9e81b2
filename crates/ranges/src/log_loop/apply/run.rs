//! Applying a sorted run of versions, which the engine may ingest as a file.
