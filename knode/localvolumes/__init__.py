"""The directories behind the PersistentVolumes of the built-in provisioner, which outlive pods.

`knode.pods.volumes` mounts them, and all other kinds of volumes, into pods.
"""
