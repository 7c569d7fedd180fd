"""ServiceCIDR: a range of cluster IPs is ready, and stays while a Service needs it."""
