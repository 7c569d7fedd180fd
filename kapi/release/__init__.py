"""The release that a cluster serves: its record in the store, the kinds that it has, and the check before a move."""
