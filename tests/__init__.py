"""Kubeling's own tests. See docs/testing.md."""
