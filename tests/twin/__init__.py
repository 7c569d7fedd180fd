"""The twin: the same requests go to a real Kubernetes and to ours, and the answers are compared."""
