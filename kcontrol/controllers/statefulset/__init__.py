"""StatefulSet: pods with names that stay, created and replaced in order, each with claims of its own.

Irreversible: a claim gets an owner after a read of the set's spec. A pod is deleted or created after reads of its
claims, which may have an owner that dooms them.
"""
