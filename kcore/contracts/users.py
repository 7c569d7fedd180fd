"""The identity of a node's agent. Source: kubernetes.io, "Using Node Authorization"."""

NODE_USER = 'system:node:'
"""The prefix of a node's user name. The node's name follows it."""
NODES_GROUP = 'system:nodes'
