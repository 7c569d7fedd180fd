"""Checks that need cgroup v2 and systemd, which `python -m tests.guest` runs in User-mode Linux."""
