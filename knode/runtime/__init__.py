"""Runtime drivers, which start and end containers. `driver` is their interface.

The `process` driver runs real processes under a `shim` for each pod. The `simulated` driver follows scripts.
"""
