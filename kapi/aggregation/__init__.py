"""API aggregation: the groups that other servers serve, and how the API server reaches those servers."""
