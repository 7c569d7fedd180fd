"""Runs the operator in test clusters, injects the faults, and records what happens."""
