"""The operator's tools: the command line, backups and disaster recovery."""
