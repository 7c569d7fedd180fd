"""Kubeling's own tests. See docs/develop/testing.md."""
