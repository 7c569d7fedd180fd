"""The IP sockets of a traced pod: an address, ports and a localhost of its own, without a network namespace.

- `calls` handles the system calls that carry an address. Calls that carry only data do not stop.
- `sockets` finds out what a descriptor is, and keeps what the pod has done with it.
- `view` translates between the pod's addresses and the real ones.
- `relay` lets bound sockets reach hosts outside the cluster.
- `interfaces` answers the questions about network interfaces.
"""

from knode.runtime.shim.tracer.inet.calls import Inet, rules

__all__ = ['Inet', 'rules']
