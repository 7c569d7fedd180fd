"""Checks of unmodified clients: kubectl, the Python libraries, kopf and other programs. `__main__` runs them."""
