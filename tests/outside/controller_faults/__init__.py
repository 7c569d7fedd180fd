"""Runs `kctl test-operator` on the built-in controllers."""
