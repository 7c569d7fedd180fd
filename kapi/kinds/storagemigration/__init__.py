"""Kinds of the storagemigration group."""
