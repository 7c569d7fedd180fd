"""Cleans up unused token Secrets."""
