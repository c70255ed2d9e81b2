//! Self-checking workloads and TPC-C, for any PostgreSQL URL.
