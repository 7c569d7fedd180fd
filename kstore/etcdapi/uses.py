"""The replicated record of which tokens are in use, so that they stay valid over a restart and at other members.

Each member records a hash of each token that it has lately seen, and the time. A token that is used only just after
its login is never recorded. The record is the profile of an id that no member can have.
"""

import asyncio
import hashlib
from collections.abc import Awaitable, Callable, Collection, Coroutine
from typing import Any

import structlog

from kcore.env import Clock
from kstore.command import Action
from kstore.errors import StoreError
from kstore.member.member import Member

log = structlog.get_logger('kstore.etcdapi')

FIELD = 'tokens'
FIRST_ID = 1 << 32
"""The offset from a member's id to the id of the profile that stores its record of used tokens."""
RECORDED_MAX = 10_000
"""The tokens in one member's record. Beyond that, those idle longest are left out."""
INTERVALS = 20
"""How often in a token's time to live its use is noted, and how often the record may be written."""


class Uses:
    """Records when auth tokens were used at this member, and looks tokens up in the records of all members."""

    def __init__(
        self,
        member: Member,
        clock: Clock,
        write: Callable[[Action, int, dict[str, Any]], Awaitable[object]],
        start: Callable[[str, Coroutine[Any, Any, None]], object],
    ) -> None:
        """`write` replicates a command as root. `start` runs a task."""
        self._member = member
        self._id = FIRST_ID + member.config.id
        self._clock = clock
        self._write = write
        self._start = start
        ttl_s = member.config.auth_token_ttl_s
        self.interval_s = ttl_s / INTERVALS
        """The time after which a further use of a token should be noted."""
        self.valid_s = ttl_s + 2 * self.interval_s
        """How long a token stays valid after a login or a recorded use.

        The extra two intervals cover a later use that is not noted yet, or not written yet.
        """
        self.in_use: Collection[bytes] = ()
        """Tokens that count as used all the time. Call `wake` after adding one."""
        self._noted: dict[bytes, float] = {}
        """The time of each token's latest use that is not replicated yet."""
        self._is_running = False

    def note(self, token: bytes) -> None:
        self._noted[_digest(token)] = self._now()
        self.wake()

    def wake(self) -> None:
        if not self._is_running:
            self._is_running = True
            self._start('token uses', self._run())

    def is_recent(self, token: bytes) -> bool:
        """Whether a member has recorded a use of the token within `valid_s`."""
        digest = _digest(token)
        profiles = self._member.fsm.profiles()
        records = [profiles.get(FIRST_ID + member, {}).get(FIELD, {}) for member in self._member.members]
        return any(self._is_alive(record[digest]) for record in records if digest in record)

    def _is_alive(self, used_at: float) -> bool:
        """Whether a token last used at this time is still valid. The time before this member's start does not count."""
        return self._now() - max(used_at, self._member.started_at) < self.valid_s

    def _now(self) -> float:
        return self._clock.wall().timestamp()

    def _record(self) -> dict[bytes, float]:
        return dict(self._member.fsm.profiles().get(self._id, {}).get(FIELD, {}))

    async def _run(self) -> None:
        """Replicate the record of used tokens at intervals, until it is empty."""
        while self._noted or self.in_use or self._record():
            await asyncio.sleep(self.interval_s)
            try:
                await self._update()
            except StoreError as e:
                log.info('uses of tokens were not recorded', err=str(e))
        self._is_running = False

    async def _update(self) -> None:
        record = self._record()
        now = self._now()
        for digest in map(_digest, self.in_use):
            if now - record.get(digest, 0) >= self.interval_s:
                self._noted[digest] = now
        alive = [use for use in (record | self._noted).items() if self._is_alive(use[1])]
        wanted = dict(sorted(alive, key=lambda use: use[1])[-RECORDED_MAX:])
        self._noted = {digest: at for digest, at in wanted.items() if record.get(digest) != at}
        if wanted != record:
            await self._write(Action.DESCRIBE, self._id, {FIELD: wanted})


def _digest(token: bytes) -> bytes:
    return hashlib.sha256(token).digest()[:12]
