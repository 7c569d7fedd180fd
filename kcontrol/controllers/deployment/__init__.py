"""Deployment: move from one ReplicaSet to the next within bounds.

Irreversible: a ReplicaSet is deleted or scaled down after a read of the Deployment's spec.
"""
