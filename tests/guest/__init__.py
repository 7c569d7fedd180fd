"""Checks that need cgroup v2, systemd or NFS, which `python -m tests.guest` runs in User-mode Linux."""
