"""Keeps the processes of a test from reaching anything but the test's cluster at that cluster's addresses.

A cluster with simulated pods has addresses to which no kernel connects (`targets`). Real pods need ordinary private
addresses, which the machine would send to its router. `routing` decides where a connection to one of these goes, and
`relay` carries it to the pod. `launcher` starts each child process under a seccomp filter, whose calls `calls` answers.
`door` lets Kubeling's own programs talk to that filter's process, and `outside` runs them without the filter.
`programs` knows the machine's programs that answer at a cluster's loopback addresses.

The invariant: a connection to a private address of a cluster ends at that cluster's node, or is refused.
See docs/test/own-cluster.md.
"""
