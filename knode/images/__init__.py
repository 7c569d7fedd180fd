"""Images: what the `image:` of a container resolves to on this node. `store` is the entry point.

`registry` pulls OCI images, `archive` loads them from files, and `layers` unpacks them. `environments` builds Python
environments. `catalogue` has the programs of the machine and names the stand-ins of `knode.standins`.
"""
