"""A cluster's data in files and in other stores: backups, saved clusters, and the move of a store."""
