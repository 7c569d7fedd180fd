"""A collector with its store on real files, fed by the shim's own log writer."""

from collections.abc import AsyncIterator
from pathlib import Path

import orjson
import pytest
from prometheus_client import CollectorRegistry

from kcore.env import Env
from kcore.logql.model import SECOND, TIME_MAX, Search, nanoseconds
from knode.logs.store.collector import LogCollector
from knode.logs.store.search import Searcher
from knode.logs.store.settings import Metrics, Retention
from knode.runtime.shim.logs import LineSplitter, LogFile

HOUR = 3600 * SECOND


class Node:
    def __init__(self, root: Path) -> None:
        self.root = root
        self.env = Env.real()
        self.now = nanoseconds(self.env.clock.wall()) - 2 * HOUR
        self.events: dict[str, str] = {}
        self.logs: dict[str, LogFile] = {}
        self._splitters: dict[tuple[str, bytes], LineSplitter] = {}
        self.start()

    def start(self, size: int = 1 << 30, age: int = 24 * HOUR) -> None:
        metrics = Metrics(CollectorRegistry())
        self.collector = LogCollector(self.env, self.root, Retention(size, age), metrics, self.events.__setitem__)
        for pod in self.logs:
            self._follow(pod)

    async def restart(self, **retention: int) -> None:
        await self.collector.close()
        self.start(**retention)

    def _follow(self, pod: str) -> None:
        obj = {'metadata': {'name': pod, 'namespace': 'shop', 'labels': {'a.io/app': 'web'}}, 'spec': {'nodeName': 'n'}}
        self.collector.follow(Path(self.logs[pod].path), lambda: obj)

    def run(self, pod: str, **rotation: int) -> None:
        (self.root / 'pods' / pod).mkdir(parents=True)
        self.logs[pod] = LogFile(str(self.root / 'pods' / pod / 'logs/main/0.log'), **rotation)
        self._follow(pod)

    def print(self, *lines: object, pod: str = 'a', stream: bytes = b'stdout', end: str = '\n') -> None:
        """Write lines to a pod's log, one second after the last call."""
        if pod not in self.logs:
            self.run(pod)
        self.now += SECOND
        splitter = self._splitters.setdefault((pod, stream), LineSplitter(stream))
        text = '\n'.join(map(str, lines)) + end
        self.logs[pod].write(splitter.feed(text.encode(errors='surrogateescape'), self.now))

    async def search(self, query: str = '{}', **given: object) -> dict:
        while await self.collector.current() and self.collector.behind:
            pass
        search = Search(**{'kind': 'lines', 'query': query, 'start': 0, 'end': TIME_MAX, 'limit': 5000, **given})
        return orjson.loads(orjson.dumps(Searcher(self.collector.store, search, lambda: None).answer()))

    async def lines(self, query: str = '{}', **given: object) -> list[str]:
        return [line for _, line, _ in (await self.search(query, **{'forward': True, **given}))['entries']]

    async def close(self) -> None:
        await self.collector.close()
        for log in self.logs.values():
            log.close()


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[Node]:
    made = Node(tmp_path)
    yield made
    await made.close()


def numbers(*bounds: int) -> list[str]:
    return list(map(str, range(*bounds)))
