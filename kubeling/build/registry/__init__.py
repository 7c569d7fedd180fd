"""The registry of `kctl cluster up --registry`: the OCI distribution API on localhost, for the cluster's owner.

`server` runs it. `access` decides who may connect, `api` answers requests, `uploads` and `storage` write the files,
and `sweep` removes those that nothing needs. Nodes read the files themselves (`knode.images.registry.hosted`).
"""
