"""Explains the state of an object: findings with advice, and the changes that led to it. See docs/run/why.md.

`explain` is the entry point. A controller's cause comes from `kcontrol.triggers`, and `chains` follows it.

A Service is checked against its first ready pod, and a NetworkPolicy against the first pod that it selects. The API
does not say which pods want to connect, so one pod's way to another is not checked. For devices, the claims of other
namespaces count only if the user may list them. From 1.34, a node's taint is named only to users who may list nodes.
"""
