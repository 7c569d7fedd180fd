"""Foundation of Kubeling: clock, randomness, disk, network and processes behind `Env`; tasks; logs; API basics.

Imports no component of the cluster. Shared HTTP code is in `http`, `serving` and `upgrade`.
"""

__version__ = '0.2.1'
KUBERNETES = '1.33.1'
"""The release of Kubernetes whose API is served and spoken."""
