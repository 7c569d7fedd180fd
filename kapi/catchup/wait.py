"""One client's wait: it repeats its question until all components have applied a revision after which nothing changed.

A component finishes its writes before it answers. So if no object has changed by the last answer, no work is left.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress

from kapi.catchup.messages import LEASES, Answer, Message, Roster, receive
from kapi.catchup.relay import CatchUpRelay
from kapi.history.records import UNRECORDED
from kapi.storage.base import StorageError
from kapi.storage.cache import MASTER_LEASES, REGISTRY, Cache
from kapi.storage.watchers import WatchEnded, Watcher
from kcore.contracts import catchup, simulation
from kcore.env import Clock
from kcore.meta.objects import Obj, condition_is, name_of

SILENT_S = 15.0
"""A component that is known only by its connection counts as dead after this silence, as a leader would."""
IGNORED = frozenset({*UNRECORDED, LEASES})
"""The resources whose changes do not prolong a wait: Events, Leases and the servers' own keys."""
LEADERS = {'kube-controller-manager': catchup.CONTROLLERS, 'kube-scheduler': catchup.SCHEDULER}
"""The components that must answer if these Leases exist."""
NO_ANSWER = 'no answer (it is down or cut off)'


class CatchUpWait:
    """The state of one client's wait until all components have applied the latest writes."""

    def __init__(self, relay: CatchUpRelay, cache: Cache, clock: Clock) -> None:
        self._relay = relay
        self._cache = cache
        self._clock = clock
        self._began = clock.monotonic()
        self._revision = 0
        self._changes: dict[str, int] = {}
        """The number of changes of each resource at the awaited revision."""
        self._changed: list[str] = []
        """The resources that changed during the latest round."""
        self._required: set[str] = set()
        self._rosters: dict[str, Roster] = {}
        self._answers: dict[str, Answer] = {}
        self._heard_at: dict[str, float] = {}
        self._store_error = ''

    async def run(self, is_wanted: Callable[[], bool]) -> bool:
        """Return True when the cluster has caught up, or False as soon as the result is not wanted any more."""
        while is_wanted():
            try:
                with self._relay.channel.subscription() as watcher:
                    await self._take_revision()
                    while is_wanted():
                        if await self._round(watcher):
                            return True
            except (StorageError, WatchEnded) as e:
                self._store_error = str(e) or type(e).__name__
                await asyncio.sleep(catchup.REPEAT_S)
        return False

    def obstacles(self) -> list[str]:
        """A description, for the client, of the servers and components that have not caught up."""
        if self._store_error or not self._rosters:
            return [f'the store: {self._store_error or "no answer"}']
        # While objects change, the answers to the latest question are always on their way.
        found = self._lags(0 if self._changed else self._revision)
        if self._changed:
            found.append(f'objects keep changing: {", ".join(self._changed)}')
        return found or ['the store: no answer']

    async def _round(self, watcher: Watcher) -> bool:
        """Ask the components for their progress once, and return whether the cluster has caught up."""
        await self._relay.channel.send(Message(question=self._revision))
        self._store_error = ''
        with suppress(TimeoutError):
            async with asyncio.timeout(catchup.REPEAT_S):
                while self._lags(self._revision):
                    for message in (await receive(watcher)).values():
                        self._note(message)
        await self._take_revision()
        return not self._changed and not self._lags(self._revision)

    async def _take_revision(self) -> None:
        """Move on to the current revision if objects have changed. Otherwise the answers so far stay valid."""
        revision = await self._cache.fresh()
        changes = {one.prefix: one.changes for one in self._cache.under(REGISTRY) if one.prefix not in IGNORED}
        if self._revision:
            changed = (prefix for prefix, count in changes.items() if count != self._changes.get(prefix, 0))
            self._changed = [prefix.split('/')[-2] for prefix in changed]
        if self._changed or not self._revision:
            self._revision = revision
            self._changes = changes
            self._required = self._registered()

    def _registered(self) -> set[str]:
        """The components that must answer, connected or not: the leaders, and those that run a Ready node."""
        leaders = {name for lease, name in LEADERS.items() if self._cache.peek(f'{LEASES}kube-system/{lease}')}
        nodes = (entry.glance() for entry in self._cache.resource(f'{REGISTRY}nodes/').entries.values())
        return leaders | self._relay.unelected | {_component_of(node) for node in nodes if condition_is(node, 'Ready')}

    def _note(self, message: Message) -> None:
        if message.roster is not None:
            self._rosters[message.roster.process] = message.roster
        self._answers |= message.answers
        self._heard_at |= dict.fromkeys(message.answers, self._clock.monotonic())

    def _awaited(self) -> set[str]:
        """The components that must report their progress before the wait can end."""
        since = self._clock.monotonic() - SILENT_S
        connected = {name for roster in self._rosters.values() for name in roster.components}
        alive = {name for name in connected if self._heard_at.get(name, self._began) > since}
        dependencies = {one for name in alive & self._answers.keys() for one in self._answers[name].dependencies}
        return self._required | alive | dependencies

    def _lags(self, revision: int) -> list[str]:
        """A text for each API server and component that is not known to have applied a revision."""
        servers = {key.removeprefix(MASTER_LEASES) for key in self._cache.resource(MASTER_LEASES).keys}
        servers.add(self._relay.address)
        servers -= {roster.address for roster in self._rosters.values() if roster.revision >= revision}
        found = [f'API server {address}: {NO_ANSWER}' for address in sorted(servers)]
        for name in sorted(self._awaited()):
            answer = self._answers.get(name)
            if answer is None or answer.revision < revision:
                found.append(f'{name}: {NO_ANSWER}')
            elif answer.lags:
                found.append(f'{name}: {", ".join(answer.lags)}')
        return found


def _component_of(node: Obj) -> str:
    """The name of the agent or simulator that runs a node."""
    if simulation.is_simulated(node):
        return catchup.component(catchup.SIMULATOR, simulation.simulator_of(simulation.node_number(name_of(node))))
    return catchup.component(catchup.NODE_COMPONENT, name_of(node))
