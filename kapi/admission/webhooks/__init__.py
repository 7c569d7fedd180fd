"""Admission webhooks: how they are reached, and which requests they get."""
