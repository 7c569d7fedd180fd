"""The kubelet's HTTPS API. `api` has the routes, and `access` authenticates and authorizes their callers.

`streams` serves exec, attach and port forwarding, `stats` the statistics and metrics, and `nodelogs` the node's logs.
"""
