"""ServiceCIDR: a range of cluster IPs is ready, and stays while a Service needs it.

Irreversible: a range is let go after lists of the Services and of the other ranges.
"""
