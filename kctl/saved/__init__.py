"""Saved clusters: objects, volumes and images in one file, from which new clusters start (docs/saved-clusters.md).

`save` writes the file. `start` makes a data directory of it, and `kctl.testing.saved` a test cluster.
"""
