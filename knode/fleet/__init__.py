"""The node simulator: a thousand nodes without agents in one process. See docs/simulated-clusters.md."""
