"""Load balancers: each Service of type LoadBalancer gets an address, which the node agents serve.

Irreversible: an address is given out by the cache, together with the controller's own writes that it lacks.
"""
