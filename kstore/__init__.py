"""The replicated key-value store: Raft, write-ahead log, MVCC, leases, watch.

docs/reference/divergences.md lists the deliberate differences from etcd.
"""

from kcore import __version__ as __version__
