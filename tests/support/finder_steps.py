"""Records of steps in a real test cluster, in which the test also plays the operator."""

from collections.abc import Awaitable

from kubeling.finder.judging.records import Actor, Event, Record
from kubeling.finder.running.cluster import FinderCluster
from kubeling.finder.running.objects import Tracker
from kubeling.testing import Write
from kubeling.testing.site import TESTER

REST_S = 40


class Steps:
    """Follows the writes of a cluster, as the finder's recorder does."""

    def __init__(self, cluster: FinderCluster) -> None:
        self.cluster = cluster
        self._tracker = Tracker({})
        self._read = len(cluster.writes)
        self.begin_anew()

    def begin_anew(self) -> None:
        self._before = dict(self._tracker.state)
        self._events: list[Event] = []
        self.writes: list[Write] = []

    async def act(self, actor: Actor, *requests: Awaitable[object]) -> None:
        """Make requests in the name of an actor, and let the cluster come to rest."""
        for request in requests:
            await request
        await self.cluster.clock.advance(REST_S)
        for write in self.cluster.writes_from(self._read):
            self._read += 1
            self.writes.append(write)
            event = self._tracker.follow(write, actor if write.call and write.user == TESTER else 'cluster')
            if event:
                self._events.append(event)

    def record(self) -> Record:
        return Record(self._before, dict(self._tracker.state), tuple(self._events))
