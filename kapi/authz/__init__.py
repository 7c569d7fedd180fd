"""Authorization: what a user may do. Each authorizer has its own file."""
