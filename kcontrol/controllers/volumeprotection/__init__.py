"""Claims, volumes and attribute classes in use are not deleted: a finalizer holds them.

Irreversible: a claim or an attributes class is let go once a list has no user of it, and a volume by its own phase.
"""
