"""Forwards each catch-up question ("have you applied this revision?") to the components that watch this server."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import cached_property
from typing import NamedTuple, NoReturn, Protocol

import structlog

from kapi.catchup.messages import Channel, Message, Roster, receive
from kapi.storage.base import StorageError
from kapi.storage.cache import Cache
from kcore.contracts.catchup import NODE_COMPONENT
from kcore.env import Env

log = structlog.get_logger('kapi.catchup')

OPEN_S = 60.0
"""How long after a catch-up question the components' answers are accepted."""


class CatchUpQuestion(NamedTuple):
    """A request to the components to report whether they have applied a revision.

    Each repetition has a new `serial`.
    """

    serial: int
    revision: int


class Stream(Protocol):
    """The open watch through which a component receives catch-up questions."""

    def is_connected(self) -> bool: ...

    def ask(self, question: CatchUpQuestion) -> None: ...


class CatchUpRelay:
    """Forwards the catch-up questions of all API servers to the components that are connected to this one."""

    def __init__(self, cache: Cache, env: Env, address: str) -> None:
        self.channel = Channel(cache, env)
        self.address = address
        """The name of this server in the list of API servers."""
        self.unelected: set[str] = set()
        """Components that must answer although they hold no Lease, as in a test cluster."""
        self._env = env
        self._streams: dict[Stream, str] = {}
        self._revision = 0
        """The highest revision that a catch-up question has named.

        An answer about it also serves the waits for lower ones.
        """
        self._open_until = float('-inf')

    @property
    def takes_answers(self) -> bool:
        """Whether components may send answers now, because a catch-up question was asked recently."""
        return self._env.clock.monotonic() < self._open_until

    @contextmanager
    def serving(self, stream: Stream, component: str) -> Iterator[None]:
        """Pass questions to a watch during the block, if it belongs to a component."""
        if component:
            self._streams[stream] = component
        try:
            yield
        finally:
            self._streams.pop(stream, None)

    async def run(self) -> NoReturn:
        """Receive the catch-up questions of all API servers, and forward them to the components."""
        with self.channel.subscription() as watcher:
            while True:
                messages = await receive(watcher)
                asked = {rv: message.question for rv, message in messages.items() if 0 < message.question < rv}
                if asked:
                    self._revision = max(self._revision, *asked.values())
                    await self._pass_on(CatchUpQuestion(max(asked), self._revision))

    async def _pass_on(self, question: CatchUpQuestion) -> None:
        """Publish the list of this server's components, and then ask them, so that no answer overtakes the list."""
        self._open_until = self._env.clock.monotonic() + OPEN_S
        connected = {name for stream, name in self._streams.items() if stream.is_connected()}
        names = sorted(
            name for name in connected if not name.startswith(f'{NODE_COMPONENT}/')
        )  # their Nodes list those
        roster = Roster(revision=question.revision, process=self._process, address=self.address, components=names)
        try:
            await self.channel.send(Message(roster=roster))
        except StorageError as e:
            log.warning('a question was not passed on', err=str(e))
            return
        for stream in self._streams:
            stream.ask(question)

    @cached_property
    def _process(self) -> str:
        return self._env.new_uid()
