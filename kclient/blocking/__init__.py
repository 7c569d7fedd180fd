"""A command's access to an API server: synchronous HTTP, discovery, manifests, conditions and join tokens."""
