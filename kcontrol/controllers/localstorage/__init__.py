"""The built-in provisioner: volumes, clones and snapshots as directories on the nodes (docs/run/storage.md).

It writes one LocalVolume for each volume and snapshot, and `knode.localvolumes` does the work. A node can read only its
own LocalVolumes, and cannot change their spec. Deleting a LocalVolume or its CRD deletes no data. A node with the label
`storage.kubeling.dev/store: simulated` gets volumes and snapshots that exist only as objects.
"""
