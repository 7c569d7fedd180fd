"""The handlers of etcd's methods, by the names of `kcore.etcd.methods`."""

from __future__ import annotations

from kstore.door.auth import AuthService
from kstore.door.cluster import Cluster
from kstore.door.concurrency import Concurrency
from kstore.door.core import Door, Handler
from kstore.door.kv import KeyValues
from kstore.door.lease import Leases
from kstore.door.maintenance import Maintenance
from kstore.door.watch import WatchStream
from kstore.door.watchers import Watchers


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
