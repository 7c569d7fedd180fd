"""Node IPAM: every node gets a /24 of its own for its pods.

Irreversible: a range is given out by the cache, together with the controller's own writes that it lacks.
"""
