//! Certificates, TLS, host rules and join tokens.
