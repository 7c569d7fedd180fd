"""Loads the door when its first client arrives, so that a member without one needs neither the time nor the memory."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from kcore.env import Env
from kstore.member.connection import Guests
from kstore.member.member import Member


class Entrance:
    def __init__(self, member: Member, env: Env) -> None:
        self._member, self._env = member, env
        self._front: Guests | None = None

    def accept(self, transport: asyncio.Transport, first: bytes, on_lost: Callable[[Exception | None], None]) -> None:
        if self._front is None:
            from kstore.door.front import Front  # noqa: PLC0415

            self._front = Front(self._member, self._env)
        self._front.accept(transport, first, on_lost)

    def close(self) -> None:
        if self._front is not None:
            self._front.close()
