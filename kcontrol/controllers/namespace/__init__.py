"""Namespace: delete its content, then remove its finalizer.

Irreversible: each kind is deleted after a read of the namespace. The namespace is let go once a complete list of every
kind is empty. A kind without the verb `list` gets a deletion of its collection.
"""
