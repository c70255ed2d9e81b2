//! The end of an intent that holds a whole run (rule 46). It is resolved at once, or else expanded into an ordinary intent
