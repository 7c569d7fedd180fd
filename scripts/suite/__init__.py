"""The code of `scripts/test` and `scripts/check`."""
