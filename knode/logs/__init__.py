"""Logs as the kubelet API serves them: those of containers and those of the node."""
