"""One cluster, on which kubectl and `kctl` run the same command lines, each in a namespace of its own."""

import os
import queue
import tempfile
from collections.abc import Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, chdir, closing, contextmanager
from pathlib import Path

from kclient.kubeconfig import load
from kcore.env import Env
from kubeling.testing import Cluster
from tests.lab.localcluster import OFFLINE_NODE
from tests.lab.waiting import until_sync
from tests.support.kctl.verbs.like_kubectl import files, rig
from tests.support.kctl.verbs.like_kubectl.rig import Lane, Outcome, Row

LANES = min(4, os.cpu_count() or 1)
"""How many kubectl run at once."""


class Stage:
    """Runs rows through both programs. `kctl` runs in this thread, and kubectl works ahead in others."""

    def __init__(self, ours: Lane, theirs: Iterable[Lane], pool: ThreadPoolExecutor) -> None:
        self.ours = ours
        self._free: queue.SimpleQueue[Lane] = queue.SimpleQueue()
        for lane in theirs:
            self._free.put(lane)
        self._pool = pool
        self._ahead: dict[Row, Future[Outcome]] = {}

    def begin(self, rows: Iterable[Row]) -> None:
        """Let kubectl begin with rows that will be run."""
        for row in rows:
            if row not in self._ahead:
                self._ahead[row] = self._pool.submit(self._theirs, row)

    def run(self, row: Row) -> tuple[Outcome, Outcome]:
        """What kubectl does with a row, and what `kctl` does."""
        self.begin([row])
        ours = self.ours.run(rig.kctl, row)
        return self._ahead.pop(row).result(), ours

    def _theirs(self, row: Row) -> Outcome:
        lane = self._free.get()
        try:
            return lane.run(rig.kubectl, row)
        finally:
            self._free.put(lane)


@contextmanager
def staged(folder: Path) -> Iterator[Stage]:
    """Start the cluster and its one real pod, and change to a directory with the rows' files."""
    manifests = files.write(Path(tempfile.mkdtemp(dir=folder)))
    settings = {'node': {'stats_period_s': 1, **OFFLINE_NODE}}
    with ExitStack() as stack:
        cluster = stack.enter_context(
            Cluster(nodes=1, pods='process', pod_network='loopback', controllers=[], settings=settings)
        )
        cluster.apply(files.WIDGETS)
        cluster.patch('node/node-1', {'spec': {'unschedulable': True}})
        config = load([cluster.kubeconfig], Env.real())

        def lane(live: str = '') -> Lane:
            return stack.enter_context(closing(Lane(config, Path(tempfile.mkdtemp(dir=folder)), manifests, live)))

        ours = lane()
        live = ours.prepare('live')
        theirs = [lane(live) for _ in range(LANES)]
        stack.enter_context(chdir(manifests))
        for line, text in (('logs talk -c main', 'three'), ('logs talk -c side', 'aside'), ('top pod talk', 'talk')):
            _await_output(ours, Row('live', line, frozenset()), text)
        pool = ThreadPoolExecutor(LANES)
        stack.callback(pool.shutdown, cancel_futures=True)
        yield Stage(ours, theirs, pool)


def _await_output(lane: Lane, row: Row, text: str) -> None:
    until_sync(lambda: text in lane.run(rig.kctl, row).out[0])
