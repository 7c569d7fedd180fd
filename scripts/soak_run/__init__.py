"""The code of `scripts/soak`."""
