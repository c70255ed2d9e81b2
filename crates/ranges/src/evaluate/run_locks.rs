//! Locks the rows of a scan's page together, with one check of their span in place of one for each row (rule 47).
