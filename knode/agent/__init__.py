"""The agent's process: how it joins a cluster, starts its parts, hands over to a successor and shuts down.

`main` starts everything, and `network` starts the parts of `knode.network`. `discovery` and `join` turn a join token
into credentials. `platform` is what depends on the machine, which `simulated_machine` replaces in a test's cluster.
"""
