"""`kctl cluster status` tells a cluster that was stopped from one whose components are lost."""

import os
from dataclasses import asdict
from unittest.mock import AsyncMock

import pytest

from kclient.api import Client
from kclient.errors import ClientError
from kcore.env import Env
from kcore.features.choice import ReleaseChoice
from kcore.statefile import write_state
from kubeling.cluster.directory import hints, supervisors
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.reports import admission, status
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings

ENV = Env.real()
RELEASE = ReleaseChoice()


@pytest.fixture
def layout(tmp_path, base, monkeypatch):
    """A cluster of which no component runs. A real client would go on trying to reach it."""
    for method in ('get', 'list'):
        monkeypatch.setattr(Client, method, AsyncMock(side_effect=ClientError('no answer')))
    monkeypatch.setattr(admission, 'refusals', AsyncMock(return_value=[]))
    settings = ClusterSettings(port_base=base, stores=0, storage=f'kstore://127.0.0.1:{base}', nodes=0)
    made = Layout(tmp_path, settings)
    ClusterPlan(made, ENV).prepare()
    write_state(ENV.disk, made.release_file, asdict(RELEASE))
    return made


async def test_a_stopped_cluster_gets_the_command_that_starts_it_and_no_warning(layout, capsys):
    await status.show(layout, ENV)
    lines = capsys.readouterr().out.splitlines()
    assert hints.stopped(layout) in lines
    assert f'The cluster has {RELEASE}.' in lines
    assert [line for line in lines if line.startswith('!')] == []


async def test_under_a_supervisor_each_missing_component_gets_a_warning(layout, capsys):
    with supervisors.post(layout, supervisors.SUPERVISOR, ENV):
        await status.show(layout, ENV)
    lines = capsys.readouterr().out.splitlines()
    assert hints.stopped(layout) not in lines
    assert f'The cluster serves {RELEASE}.' in lines
    assert f'The supervisor, which restarts these components, is process {os.getpid()}.' in lines
    missing = [line.split()[0] for line in lines if line.split()[1:2] == ['down']]
    assert missing
    assert [line.split()[1] for line in lines if line.startswith('! ') and ' is lost; ' in line] == missing


async def test_the_supervisor_of_a_terminal_is_called_by_its_name(layout, capsys):
    with supervisors.post(layout, 'server-2', ENV):
        await status.show(layout, ENV)
    assert f'server-2 is process {os.getpid()}.' in capsys.readouterr().out.splitlines()
