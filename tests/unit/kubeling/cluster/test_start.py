"""What the supervisor prepares before it forks, and in which order it starts the components."""

import sys
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import get_args

import pytest

from kcore.env import Env
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.lifecycle import launch
from kubeling.cluster.settings.components import ENTRY_POINTS, START_STAGES, Component, all_components
from kubeling.cluster.settings.layout import Layout, Role
from kubeling.cluster.settings.model import ClusterSettings
from kubeling.cluster.supervisor import core as supervisor
from kubeling.cluster.supervisor import upstream
from kubeling.cluster.supervisor.warm import PreloadedComponents


def test_every_role_belongs_to_exactly_one_start_stage():
    assert sorted(role for stage in START_STAGES for role in stage) == sorted(ENTRY_POINTS.keys() - {'bridge'})
    assert {role for stage in (*START_STAGES, *upstream.STAGES) for role in stage} == set(get_args(Role))


def test_bad_settings_are_reported_by_the_component_and_not_by_the_supervisor(capsys):
    warm = PreloadedComponents()
    component = Component('store-1', 'store', 1, ('--id', 'one'))
    warm.load([component])
    assert capsys.readouterr().err == ''
    with pytest.raises(SystemExit):
        warm.entry(component)
    assert 'store-1: --id:' in capsys.readouterr().err


@dataclass
class Scripted(supervisor.Supervisor):
    """A supervisor that forks nothing. In each wait, the next component of `serving` becomes ready."""

    serving: list[str] = field(default_factory=list)
    events: list[str] = field(default_factory=list)

    def _start(self, child):
        child.readiness = 0
        self.events.append(child.component.name)

    def _wait(self, timeout):
        if self.serving:
            self._children[name := self.serving.pop(0)].readiness = -1
            self.events.append(f'{name} ready')


@pytest.mark.parametrize(('serving', 'wait_s'), [(['api-1', 'node-1'], 600), ([], 0.01)])
def test_managers_wait_for_the_api_server_and_the_nodes_but_not_for_ever(tmp_path, monkeypatch, serving, wait_s):
    monkeypatch.setattr(supervisor, 'MANAGERS_WAIT_S', wait_s)
    layout = Layout(tmp_path, ClusterSettings(stores=1, nodes=1, managers=1))
    scripted = Scripted(
        layout, all_components(layout), Env.real(), print, SimpleNamespace(look=str), serving=list(serving)
    )
    scripted._start_all()
    assert scripted.events == ['store-1', 'api-1', 'node-1', *(f'{name} ready' for name in serving), 'manager-1']


def test_no_cluster_is_launched_on_a_python_that_cannot_load_a_module(monkeypatch):
    monkeypatch.setitem(sys.modules, '_sqlite3', None)
    with pytest.raises(ClusterError, match='needs sqlite3, which this Python lacks'):
        launch.launched(None, None, -1, print, owner=None, movable=False).__enter__()
