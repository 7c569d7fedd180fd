"""The handlers of etcd's methods, by the names of `kcore.etcd.methods`."""

from __future__ import annotations

from kstore.etcdapi.auth import AuthService
from kstore.etcdapi.cluster import Cluster
from kstore.etcdapi.concurrency import Concurrency
from kstore.etcdapi.core import Door, Handler
from kstore.etcdapi.kv import KeyValues
from kstore.etcdapi.lease import Leases
from kstore.etcdapi.maintenance import Maintenance
from kstore.etcdapi.watch import WatchStream
from kstore.etcdapi.watchers import Watchers


def handlers(door: Door) -> dict[str, Handler]:
    watchers = Watchers(door)
    return {
        **KeyValues(door).handlers(),
        'Watch/Watch': lambda call: WatchStream(door, watchers, call).take,
        **Leases(door).handlers(),
        **AuthService(door).handlers(),
        **Concurrency(door, watchers).handlers(),
        **Cluster(door).handlers(),
        **Maintenance(door).handlers(),
    }
