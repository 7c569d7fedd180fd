"""Two clusters that do the same work: ours, and Kubernetes."""

import contextlib
import datetime
import itertools
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from bench.breadth.rows import USUAL_TARGET, NoPeer, Row
from bench.common import Settings
from bench.control_plane import objects, planes
from bench.control_plane.planes import Plane, wait_for
from bench.control_plane.wires import WrongAnswer
from kcontrol.scheduler.nodeinfo import ZONE
from kcore.meta.objects import Obj
from tests.lab.rawclient import JSON, Request
from tests.lab.upstream import SetupError

ZONES = 3

Piece = Callable[['Site'], Callable[[], object]]
"""Prepares one round on a site, and returns the work that is measured."""


class Site:
    """A cluster, with requests that check their answers. Its methods raise WrongAnswer."""

    def __init__(self, plane: Plane, cache: Path) -> None:
        """cache: a folder for kubectl."""
        self.plane = plane
        self._cache = cache
        self._numbers = itertools.count()
        self._has_written = True

    def name(self) -> str:
        """A name that is new on this site."""
        return f'n{next(self._numbers)}'

    def namespace(self, name: str = '') -> str:
        """Create a namespace that can take pods."""
        name = name or self.name()
        self.post('/api/v1/namespaces', {'metadata': {'name': name}})
        wait_for('a ServiceAccount', lambda: self.plane.has(f'/api/v1/namespaces/{name}/serviceaccounts/default'))
        return name

    def stock(self, namespace: str, count: int) -> str:
        """Create a namespace with pods, and return their collection."""
        path = f'/api/v1/namespaces/{self.namespace(namespace)}/pods'
        for n in range(count):
            self.post(path, objects.pod(n) | {'metadata': {'name': f'shop-{n}', 'labels': {'shard': str(n % 10)}}})
        return path

    def note_writes(self) -> None:
        """Note that another client may have written, so that the work it causes is awaited."""
        self._has_written = True

    def post(self, path: str, body: Obj) -> Any:
        self._has_written = True
        return self.plane.ask('POST', path, body)

    def send(self, method: str, path: str, body: object = None, *, media: str = JSON, code: int = 200) -> None:
        self._has_written = True
        answer = self.plane.admin.send(Request(method, path, body, headers={'Content-Type': media}))
        if answer.code != code:
            raise WrongAnswer(f'{method} {path} was answered with {answer.code}, not {code}: {answer.body}')

    def read(self, path: str, mark: str, media: str = JSON, times: int = 1) -> None:
        """Get a path without decoding its body, which must contain `mark`."""
        for _ in range(times):
            if mark.encode() not in (body := self.plane.admin.read(path, media)):
                raise WrongAnswer(f'GET {path} lacks {mark!r}: {body[:300]!r}')

    def items(self, path: str) -> list[Obj]:
        return self.plane.ask('GET', path)['items'] or []

    def until(self, what: str, is_done: Callable[[], object]) -> None:
        """Wait for the controllers. It looks only when they rest, since each look costs CPU."""

        def is_done_at_rest() -> object:
            self.plane.settle()
            self._has_written = False
            return is_done()

        wait_for(what, is_done_at_rest)

    def add_nodes(self) -> None:
        """Register nodes that have no agents."""
        at = f'{datetime.datetime.now(datetime.UTC):%FT%TZ}'
        for n in range(objects.NODES):
            node = objects.node(n, at)
            node['metadata']['labels'][ZONE] = f'zone-{n % ZONES}'
            self.post('/api/v1/nodes', node)
        self.until('untainted nodes', lambda: not any(n['spec'].get('taints') for n in self.items('/api/v1/nodes')))

    def cpu_of(self, piece: Piece) -> float:
        """The CPU time of the whole cluster for a piece of work, and for all that it causes."""
        work = piece(self)
        self._settle()
        before = self.plane.cpu_s().total()
        work()
        self._settle()
        return self.plane.cpu_s().total() - before

    def kubectl(self, *words: str | Path) -> list[str | Path]:
        """The command line of kubectl for this site."""
        self._has_written = True
        return ['kubectl', f'--kubeconfig={self.plane.kubeconfig}', f'--cache-dir={self._cache}', *words]

    def _settle(self) -> None:
        if self._has_written:
            self.plane.settle()
            self._has_written = False


@dataclass(frozen=True)
class Pair:
    ours: Site
    theirs: Site
    peer: str

    def __iter__(self) -> Iterator[Site]:
        return iter((self.ours, self.theirs))

    def row(self, name: str, piece: Piece, target: float | None = USUAL_TARGET) -> Row:
        return Row(name, partial(self.ours.cpu_of, piece), partial(self.theirs.cpu_of, piece), self.peer, target)


def reading(path: str, mark: str, media: str = JSON, times: int = 1) -> Piece:
    return lambda site: partial(site.read, path, mark, media, times)


@contextlib.contextmanager
def control_planes(settings: Settings) -> Iterator[Pair]:
    """The two control planes of `bench control-plane`, with nodes. Raises NoPeer."""
    try:
        upstream = planes.Upstream.find(settings.programs)
    except SetupError as error:
        raise NoPeer(str(error)) from error
    with planes.kubeling(upstream.gates) as ours, upstream.start() as theirs:
        cache = ours.kubeconfig.parent.with_name('kubectl')
        pair = Pair(Site(ours, cache), Site(theirs, cache), upstream.name)
        for site in pair:
            site.add_nodes()
        yield pair
