"""The bridge: a component that adds to upstream's API server what ours does for Kubeling's nodes.

It carries the server's connections to private addresses (`egress`), serves the API behind `kubectl top` (`metrics`),
and installs the rights and classes of our components (`addons`). It has no port, only two Unix sockets.
"""

EGRESS_SOCKET = 'egress.sock'
METRICS_SOCKET = 'metrics.sock'
METRICS_HOST = 'metrics.kubeling.invalid'
"""The host that the API server asks the bridge for, in order to reach METRICS_SOCKET."""
