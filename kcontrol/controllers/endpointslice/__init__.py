"""EndpointSlice: the addresses behind a Service in slices of at most a hundred.

Irreversible: a slice that its Service does not own is deleted by its labels, after a read of the Service. For the
others the cache is enough, since the next pass would create them again.
"""
