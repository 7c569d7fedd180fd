"""The identity of a node's agent. Source: kubernetes.io, "Using Node Authorization"."""

from __future__ import annotations

NODE_USER = 'system:node:'
"""The name of the node follows it."""
NODES_GROUP = 'system:nodes'
