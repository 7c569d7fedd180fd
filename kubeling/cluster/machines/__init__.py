"""A cluster of several machines: `kctl server`, `kctl agent` and the commands that operate them.

Each machine runs the components of `kubeling.cluster` under a supervisor, plus a coordinator that follows the roster.
"""
