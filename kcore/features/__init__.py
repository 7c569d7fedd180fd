"""The releases of Kubernetes that are served, and what holds in each. Code asks for a gate, never for a version."""
