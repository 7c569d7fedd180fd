"""The status of validating admission policies."""
