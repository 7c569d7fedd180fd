"""envtest's `etcd`: one member of the store. Its data outlive a restart of the API server."""

from typing import Any

from kcore import __version__, etcd, process
from kstore import server
from kstore.config import StoreConfig
from kubeling.cluster.compat.flags import Flags
from kubeling.cluster.compat.nearest import Warn

HARMLESS = ('advertise-client-urls', 'listen-peer-urls', 'unsafe-no-fsync')


def main(flags: Flags, warn: Warn) -> int:
    if flags.one('version', 'false') != 'false':
        print(f'etcd Version: {etcd.ETCD_VERSION}\nKubeling Version: {__version__}')
        return 0
    listen, *others = flags.addresses('listen-client-urls')
    for address in others:
        warn(f'--listen-client-urls: {address} is ignored: the store listens at one address')
    settings: dict[str, Any] = {'listen': listen, 'data_dir': flags.one('data-dir')}
    flags.warn_of_rest(HARMLESS, warn)
    return process.main('etcd', server.run, StoreConfig(**settings))
