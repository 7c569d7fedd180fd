"""A cluster's data directory: its lock, its records, and the processes that run on it."""
