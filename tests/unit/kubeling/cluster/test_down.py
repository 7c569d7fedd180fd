"""`kctl cluster down` says what it has stopped."""

import signal
from functools import partial
from unittest.mock import Mock, call

import pytest

from kcore.env import Env
from kubeling.cluster.directory import supervisors
from kubeling.cluster.lifecycle.down import down
from kubeling.cluster.settings.layout import Layout, MachineLayout

ONE_OF_SEVERAL = partial(MachineLayout, machine='km1', uid='1', ip='10.99.0.1')


@pytest.mark.parametrize(
    ('kind', 'running', 'sentences'),
    [
        (Layout, ['supervisor'], ['The cluster has stopped.']),
        (ONE_OF_SEVERAL, ['supervisor'], ["This machine's part of the cluster has stopped."]),
        (Layout, ['server-1', 'server-3'], ['server-1 stopped', 'server-3 stopped']),
        (Layout, [], []),
    ],
    ids=['local', 'one machine', 'terminals', 'stopped'],
)
def test_down_tells_the_whole_cluster_from_a_part_of_it(tmp_path, monkeypatch, kind, running, sentences):
    processes = {name: Mock(**{'is_running.return_value': False}) for name in running}
    monkeypatch.setattr(supervisors, 'of', lambda *_: processes)
    said = []
    assert down(kind(tmp_path), Env.real(), said.append) == bool(running)
    assert said == sentences
    assert all(call(signal.SIGTERM) in process.send_signal.mock_calls for process in processes.values())
