"""The handlers of etcd's methods, by the names of `kcore.etcd.methods`."""

from kstore.etcdapi.auth import AuthService
from kstore.etcdapi.cluster import Cluster
from kstore.etcdapi.concurrency import Concurrency
from kstore.etcdapi.core import EtcdApi, Handler
from kstore.etcdapi.kv import KeyValues
from kstore.etcdapi.lease import Leases
from kstore.etcdapi.maintenance import Maintenance
from kstore.etcdapi.watch import WatchCall
from kstore.etcdapi.watchers import Watchers


def handlers(api: EtcdApi) -> dict[str, Handler]:
    watchers = Watchers(api)
    return {
        **KeyValues(api).handlers(),
        'Watch/Watch': lambda call: WatchCall(api, watchers, call).take,
        **Leases(api).handlers(),
        **AuthService(api).handlers(),
        **Concurrency(api, watchers).handlers(),
        **Cluster(api).handlers(),
        **Maintenance(api).handlers(),
    }
