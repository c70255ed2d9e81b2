"""Benchmarks of Cairn beside PostgreSQL. scripts/bench is the entry point."""
