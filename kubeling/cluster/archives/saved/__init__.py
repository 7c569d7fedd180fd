"""Saved clusters: objects, volumes and images in one file, from which new clusters start (docs/test/saved-clusters.md).

`save` writes the file. `start` makes a data directory of it, and `kubeling.testing.saved` a test cluster.

A save reads the objects at one revision, then all volumes during one pause, and then the images, while pulls wait. With
one user id, a layer's file carries its owner in the attribute `user.kubeling.owner`. Symbolic links cannot, and
neither do layers that were unpacked without it.
"""
