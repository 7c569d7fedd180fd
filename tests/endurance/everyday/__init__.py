"""The package behind `scripts/everyday`."""
