"""Namespace: delete its content, then remove its finalizer."""
