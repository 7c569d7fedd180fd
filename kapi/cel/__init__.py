"""What the API server adds to `kcore.cel`: the types of schemas and of admission, and the estimate of cost."""
