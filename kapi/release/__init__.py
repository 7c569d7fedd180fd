"""The Kubernetes release that a cluster serves: its stored record, its kinds, and the check before it changes."""
