"""Ends the open connections of removed machines, such as their watches. Authentication refuses their new requests."""

from typing import NoReturn

from kapi.authn.x509 import CONFIGMAPS
from kapi.loops.triggers import Changes
from kapi.server.listener import Listener
from kapi.storage.cache import Cache
from kcore.contracts import revocation


async def cut_off_revoked(listener: Listener, cache: Cache) -> NoReturn:
    applied = None
    with Changes(cache, CONFIGMAPS) as changes:
        while True:
            entry = cache.peek(revocation.KEY)
            if entry is not None and entry.rv != applied:
                applied = entry.rv
                for transport in listener.transports():
                    if revocation.revokes(entry.obj.get('data') or {}, transport.get_extra_info('peercert')):
                        transport.abort()
            await changes.wait()
