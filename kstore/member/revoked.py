"""Keeps a cluster's removed machines from its store. The list is a key of the store, so every member has the same."""

from collections.abc import Iterable

import orjson
import structlog

from kcore.contracts import revocation
from kstore.member.connection import Connection
from kstore.model import KeyValue
from kstore.mvcc.store import Store
from kstore.wire import unpack

log = structlog.get_logger('kstore.member')


def close_revoked(store: Store, key: bytes, connections: Iterable[Connection]) -> None:
    """Close the connections whose certificates the ConfigMap at this key lists."""
    found = store.current(key)
    if found is None:
        return
    try:
        listed = dict(orjson.loads(KeyValue(*unpack(found)).value).get('data') or {})
    except (ValueError, TypeError, AttributeError) as e:  # any client may write any bytes
        log.error('the list of removed machines is unreadable', err=str(e))
        return
    for connection in [*connections]:
        if revocation.revokes(listed, connection.shown_certificate):
            log.warning('connection refused', client=connection.name, err='its machine was removed')
            connection.abort()
