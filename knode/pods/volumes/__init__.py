"""The volumes that a pod mounts: their directories, and what the API puts into them."""
