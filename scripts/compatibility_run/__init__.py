"""The checks that `scripts/compatibility.py` runs."""
