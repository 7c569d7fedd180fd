"""Loads etcd's API when its first client arrives, so that a member without one saves the time and the memory."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING

from kcore.env import Env
from kcore.ip import split_address
from kstore.member.member import Member

if TYPE_CHECKING:
    from kstore.etcdapi.frontend import Frontend, Wrap


class LazyFrontend:
    """Accepts connections for etcd's API, whose modules it imports at the first one."""

    def __init__(self, member: Member, env: Env) -> None:
        self._member = member
        self._env = env
        self._frontend: Frontend | None = None
        self._is_draining = False
        self.wrap: Wrap = lambda _, handler: handler
        """May put another handler in place of a method's own. Set it before the first client arrives."""

    def accept(self, transport: asyncio.Transport, first: bytes, on_lost: Callable[[Exception | None], None]) -> None:
        self._opened().accept(transport, first, on_lost)

    async def serve_probes(self, address: str) -> None:
        """Serve only health and metrics at an address, until cancelled. Raises OSError when it is taken."""
        server = await self._env.net.listen(lambda: self._opened().probe_connection(), *split_address(address))
        try:
            await asyncio.Event().wait()
        finally:
            server.close()

    def flush(self) -> None:
        if self._frontend is not None:
            self._frontend.server.outbox.flush()

    def drain(self) -> None:
        self._is_draining = True
        if self._frontend is not None:
            self._frontend.drain()

    @property
    def has_clients(self) -> bool:
        return self._frontend is not None and self._frontend.has_clients

    def close(self) -> None:
        if self._frontend is not None:
            self._frontend.close()

    def _opened(self) -> Frontend:
        if self._frontend is None:
            from kstore.etcdapi.frontend import Frontend  # noqa: PLC0415

            self._frontend = Frontend(self._member, self._env, self.wrap)
            if self._is_draining:
                self._frontend.drain()
        return self._frontend
