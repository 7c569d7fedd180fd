"""Foundation of Kubeling. It imports no component of the cluster.

- `env` gives a component its clock, randomness, disk, network and processes. `sim` simulates them.
- `network` has HTTP and TLS.
- `meta` is Kubernetes' API machinery, and `contracts` is what our components agree on.
- `features` says what holds in each release of Kubernetes.
- `allocator` finds the devices for ResourceClaims.
- `cel` is the Common Expression Language, and `logql` is the query language of the log store.
- Each file beside them is one small tool, such as `tasks`, `config` or `log`.
"""

import sys

from kcore.released import MOVED, Finder

sys.meta_path.append(Finder(MOVED))

__version__ = '0.2.1'
KUBERNETES = '1.33.1'
"""The release of Kubernetes whose API is served and spoken."""
