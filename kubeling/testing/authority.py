"""The keys that all test clusters of a process share, so that a snapshot fits each."""

from collections.abc import Mapping
from datetime import UTC, datetime
from functools import cache
from pathlib import Path

from kcore.env import Env
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import Leaf
from kubeling.cluster.settings.layout import LOCALHOST
from kubeling.guard.discovery import API_NAMES

_FOLDER = Path('/')


class _Timeless(Authority):
    """An authority whose certificates are valid both in real time and at any time that a test may choose."""

    def _validity(self, days: int) -> tuple[datetime, datetime]:
        return datetime(1970, 1, 1, tzinfo=UTC), datetime(2200, 1, 1, tzinfo=UTC)


@cache
def _env() -> Env:
    return Env.sim(0)


@cache
def authority() -> Authority:
    return _Timeless(_FOLDER, _env())


@cache
def admin_key_pair(user: str) -> tuple[bytes, bytes]:
    """An administrator's client certificate and its key."""
    return authority().issue(Leaf('admin', user, groups=('system:masters',)))


@cache
def key_files() -> Mapping[str, bytes]:
    """The files of the authority, of the API server's certificate, and of the key for service accounts."""
    authority().ensure(Leaf('api-1', 'kube-apiserver', serves=('localhost', LOCALHOST, *API_NAMES)))
    authority().signing_key('sa')
    disk = _env().disk
    return {name: disk.read(_FOLDER / name) for name in disk.listdir(_FOLDER)}
