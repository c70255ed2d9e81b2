//! Packs the writes of a large commit into sorted runs, which ranges handle without work for each key (rules 45 and 46).
