"""Paths of a kubelet that programs in pods expect on their node."""

KUBELET_PODS = '/var/lib/kubelet/pods'
"""Where a node's root directory shows the volumes of its pods."""
