"""`twin access`: generated cases of authentication and authorization. Each seed configures one API server."""
