"""Programs that run in pods in place of well-known images; `knode.images.catalogue` maps image names to them.

A pod may see only the standard library and the folder `knode`, so they import nothing else.
"""
