"""The node simulator: a thousand nodes without agents in one process. See docs/test/simulated-clusters.md.

For one real agent on a simulated machine, see `knode.agent.simulated_machine`.
"""
