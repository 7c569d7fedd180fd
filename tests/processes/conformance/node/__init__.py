"""Upstream's conformance tests of the node whose containers can be plain processes, on a cluster of real processes.

Bodies are our own: what a test of upstream demands, said shorter.
"""
