"""Garbage collector: dependents go with their owners, in the order that the deletion asked for.

Irreversible: a dependent is collected once a read finds each owner gone, or waiting for its dependents. If an owner's
kind is not served, its deletion must have been seen. An owner that waits is let go when the cache has no dependent; one
that the cache lacks is collected afterwards. `orphans` has the rule for orphaning. A reference that misnames a cached
owner counts by its name only once a read says that the references of earlier releases have been corrected.
"""
