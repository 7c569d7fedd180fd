"""Keeps the processes of a test from reaching anything but the test's cluster at that cluster's addresses.

A cluster with simulated pods has addresses to which no kernel connects; see `kcore.contracts.simulation.NOWHERE`.
Real pods need ordinary private addresses (`targets`), which the machine would send to its router.

`routing` decides where a connection to one of these goes, and `relay` carries it to the pod. `programs` knows the
machine's programs that answer at a cluster's loopback addresses. `launcher` starts each child process under a seccomp
filter, whose calls `calls` answers. Kubeling's own programs talk to the filter's process through a `door`, which
`doorman` serves, and `outside` runs them without the filter.

The invariant: a connection to a private address of a cluster ends at that cluster's node, or is refused.
See docs/test/own-cluster.md.
"""
