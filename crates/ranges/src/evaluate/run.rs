//! The writes of large commits, which arrive as sorted runs (rules 45 and 46).
