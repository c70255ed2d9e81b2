//! Plan fragments: work that a range does on a whole page of a scan.
