"""The command lines of table.txt do the same through `kctl` and through the real kubectl."""

from __future__ import annotations

import os
import queue
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, chdir, closing
from dataclasses import asdict

import pytest

from kclient.kubeconfig import load
from kcore.env import Env
from kubeling.testing import Cluster
from scripts.lab.waiting import until_sync
from tests.support.kctl.verbs.like_kubectl import files, rig
from tests.support.kctl.verbs.like_kubectl.rig import Lane, Outcome, Row

ROWS = [pytest.param(row, id=row.line, marks=pytest.mark.needs(row.need)) for row in rig.rows()]
LANES = min(4, os.cpu_count() or 1)


@pytest.fixture(scope='module')
def both(request, tmp_path_factory) -> Iterator[Callable[[Row], tuple[Outcome, Outcome]]]:
    """What kubectl and `kctl` do with a row. kubectl works ahead, on all rows that this run has selected."""
    folder = files.write(tmp_path_factory.mktemp('manifests'))
    settings = {'node': {'stats_period_s': 1}}
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster(nodes=1, pods='process', controllers=[], settings=settings))
        cluster.apply(files.WIDGETS)
        cluster.patch('node/node-1', {'spec': {'unschedulable': True}})
        config = load([cluster.kubeconfig], Env.real())

        def lane(live: str = '') -> Lane:
            return stack.enter_context(closing(Lane(config, tmp_path_factory.mktemp('home'), folder, live)))

        ours = lane()
        free = queue.SimpleQueue()
        live = ours.prepare('live')
        for _ in range(LANES):
            free.put(lane(live))
        stack.enter_context(chdir(folder))
        for line, text in (('logs talk -c main', 'three'), ('logs talk -c side', 'aside'), ('top pod talk', 'talk')):
            row = Row('live', line, frozenset())
            until_sync(lambda row=row, text=text: text in ours.run(rig.kctl, row).out[0])

        def theirs(row: Row) -> Outcome:
            taken = free.get()
            try:
                return taken.run(rig.kubectl, row)
            finally:
                free.put(taken)

        pool = ThreadPoolExecutor(LANES)
        stack.callback(pool.shutdown, cancel_futures=True)
        items = [item for item in request.session.items if item.path == request.path and 'both' in item.fixturenames]
        selected = [item.callspec.params['row'] for item in items]
        ahead = {row: pool.submit(theirs, row) for row in selected}

        def run(row: Row) -> tuple[Outcome, Outcome]:
            outcome = ours.run(rig.kctl, row)
            return ahead[row].result(), outcome

        yield run


@pytest.mark.parametrize('row', ROWS)
def test_kctl_behaves_as_kubectl_does_for_a_command_line(both, row):
    theirs, ours = map(asdict, both(row))
    assert 'KCTL_TRACEBACK' not in ''.join(ours['err'])
    if row.differs & {'refused', 'lacks'}:
        assert (ours['code'][-1], ours['out'][-1]) == (69 if 'lacks' in row.differs else 1, '')
        assert ours['err'][-1].startswith('error: ')
        assert [request for request in ours['requests'][-1] if request.method != 'GET'] == []
        assert ours != theirs, 'the mark is out of date'
        return
    if 'says' in row.differs:
        assert row.reason in ours['err'][-1]
        assert theirs['err'][-1]
    for aspect in {'err'} if 'says' in row.differs else row.differs:
        assert ours.pop(aspect) != theirs.pop(aspect), 'the mark is out of date'
    assert ours == theirs
