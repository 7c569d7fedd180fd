"""Calls of the Linux kernel. The shim imports `host` and `userns`, so these use only the standard library."""
