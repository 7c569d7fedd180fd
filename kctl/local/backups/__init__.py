"""The schedule and the journal of a cluster's backups. `kctl.backup` writes and restores the files."""
