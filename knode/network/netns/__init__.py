"""Pods' own networks: one network namespace a pod, joined by a router namespace, all made without privilege.

`networks` is the agent's side. `holder` is a small process that all agents of one cluster on a machine share: it owns
the namespaces and hands out sockets of them. The rest is how the kernel is asked for links, routes and packet rules.
"""
