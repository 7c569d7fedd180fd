"""Controller manager and scheduler.

docs/reference/divergences.md lists the deliberate differences from Kubernetes.
"""
