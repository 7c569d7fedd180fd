"""The pods of this node. `manager` gives each a `worker`, which carries out what the pure `plan` decides.

`steps` describe a container to its runtime driver. `volumes` and `probes` serve one pod. `static` reads pods from
manifest files, `stats` samples what pods use, and `eviction` ends pods before the node runs out of resources.
"""
