"""The API server.

docs/reference/divergences.md lists the deliberate differences from Kubernetes.
"""
