"""Backups of a cluster's objects, keys and volumes: by hand and on a schedule, and their restore.

See docs/operate/backup.md.
"""
