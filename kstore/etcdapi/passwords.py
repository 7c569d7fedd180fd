"""Hashes of passwords, as etcd stores them. bcrypt is slow by design, so it runs on threads."""

import asyncio
import re
from collections.abc import Callable, Hashable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import bcrypt

from kcore.network.grpc.status import Code, GrpcError
from kstore.member.sharing import Places

THREADS = 2
WAITING_MAX = 256
"""Passwords of one connection that wait for a thread; one more is refused."""
PASSWORD_BYTES_MAX = 72
"""The most that bcrypt takes. A longer password cannot be set."""
_HASH = re.compile(rb'\$2[aby]\$(0[4-9]|1[0-6])\$[./A-Za-z0-9]{53}')
"""The pattern of accepted bcrypt hashes. It limits the cost, since a client's own hash could hold a thread for days."""


class Passwords:
    def __init__(self, cost: int) -> None:
        self._cost = cost
        self._threads = ThreadPoolExecutor(THREADS, 'passwords')
        self._places = Places(THREADS, WAITING_MAX, 'passwords')

    async def hash(self, client: Hashable, password: str) -> bytes:
        """Hash a password with bcrypt. Raises GrpcError, Overloaded."""
        if len(password.encode()) > PASSWORD_BYTES_MAX:
            raise GrpcError(Code.UNKNOWN, f'bcrypt: password length exceeds {PASSWORD_BYTES_MAX} bytes')
        return await self._run(client, bcrypt.hashpw, password.encode(), bcrypt.gensalt(self._cost, b'2a'))

    async def matches(self, client: Hashable, password: str, hashed: bytes) -> bool:
        """Whether a password matches a hash.

        As in older etcd, only the start of a long one counts. Raises Overloaded.
        """
        try:
            start = password.encode()[:PASSWORD_BYTES_MAX]
            return _HASH.fullmatch(hashed) is not None and await self._run(client, bcrypt.checkpw, start, hashed)
        except ValueError:  # the salt is malformed
            return False

    def close(self) -> None:
        self._threads.shutdown(wait=False, cancel_futures=True)

    async def _run[T](self, client: Hashable, function: Callable[..., T], *arguments: Any) -> T:
        async with self._places.taken_by(client):
            return await asyncio.get_running_loop().run_in_executor(self._threads, function, *arguments)
