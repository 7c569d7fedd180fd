"""Storage drivers by URL scheme: `memory://`, `kstore://a,b,c`, `etcd://a,b,c`. Each driver reads its own URL."""

from collections.abc import Callable, Mapping
from urllib.parse import SplitResult, urlsplit

from kapi.storage.base import Storage
from kapi.storage.memory import MemoryStorage
from kcore.env import Env


def _kstore(url: SplitResult, env: Env) -> Storage:
    from kapi.storage.kstore import KstoreStorage  # noqa: PLC0415 — a memory:// start need not load the store client

    return KstoreStorage(url, env)


def _etcd(url: SplitResult, env: Env) -> Storage:
    from kapi.storage.etcd.driver import EtcdStorage  # noqa: PLC0415 — other starts need not load HTTP/2

    return EtcdStorage(url, env)


DRIVERS: Mapping[str, Callable[[SplitResult, Env], Storage]] = {
    'memory': MemoryStorage,
    'kstore': _kstore,
    'etcd': _etcd,
}


def open_storage(url: str, env: Env) -> Storage:
    """The driver for a storage URL. Raises ValueError, which names the known schemes."""
    parts = urlsplit(url)
    if parts.scheme not in DRIVERS:
        raise ValueError(f'unknown storage {parts.scheme!r}; the schemes are {", ".join(sorted(DRIVERS))}')
    return DRIVERS[parts.scheme](parts, env)
