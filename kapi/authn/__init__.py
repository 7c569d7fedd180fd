"""Authentication: who sent a request. Each authenticator has its own file."""
