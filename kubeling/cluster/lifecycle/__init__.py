"""What a user does with a cluster: create, start, change, repair and stop it."""
