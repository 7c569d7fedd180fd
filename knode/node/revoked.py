"""The list of removed machines, which the node's server and its mesh apply to new and to open connections."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from kclient.informer import Informer
from kcore.contracts import revocation

PATIENCE_S = 2.0
"""How long callers wait after the agent's start for the list, from the API or from the agent's saved copy."""


class Revocations:
    def __init__(self, listed: Informer | None = None) -> None:
        """listed: has the list's ConfigMap. A cluster on one machine has none."""
        self._listed = listed
        self._is_awaited = listed is not None
        self._open: list[asyncio.Transport] = []
        if listed is not None:
            listed.on_change(lambda old, new: self._cut_off())

    async def known(self) -> None:
        if self._listed is not None and self._is_awaited:
            with suppress(TimeoutError):
                await asyncio.wait_for(self._listed.synced(), PATIENCE_S)
            self._is_awaited = False

    def refuses(self, transport: asyncio.BaseTransport | None) -> bool:
        found = self._listed.store.list() if self._listed is not None else ()
        return transport is not None and any(
            revocation.revokes(obj.get('data') or {}, transport.get_extra_info('peercert')) for obj in found
        )

    @contextmanager
    def guarding(self, transport: asyncio.Transport) -> Iterator[None]:
        """Abort the connection if its certificate is revoked during the block."""
        self._open.append(transport)
        try:
            yield
        finally:
            self._open.remove(transport)

    def _cut_off(self) -> None:
        for transport in [*filter(self.refuses, self._open)]:
            transport.abort()
