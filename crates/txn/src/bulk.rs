//! Writing rows in batches, and inserting many keys without locking them (protocol.md, rule 47).
