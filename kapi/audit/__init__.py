"""Audit logging: a policy selects requests, and the log stores one JSON object per line."""
