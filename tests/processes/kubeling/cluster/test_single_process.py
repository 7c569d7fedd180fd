"""The supervisor and the process of `--single-process`, with components that only say what happens to them."""

import asyncio
import json
import os
import signal
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import psutil
import pytest
import structlog

from kcore.env import Env
from kcore.settings import Config, Field
from kcore.tasks import DataLost
from kubeling.cluster.directory import logs
from kubeling.cluster.directory.processes import wait_for_exit
from kubeling.cluster.settings.components import ENTRY_POINTS, EntryPoint, all_components
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings
from kubeling.cluster.supervisor.single_supervisor import SingleSupervisor
from tests.support.paths import ROOT

NAMES = ('store-1', 'store-2', 'api-1', 'manager-1')


class Settings(Config):
    """A component that fails while there is a file of its name."""

    id: int = Field(description='Its number.')


async def run(config: Settings, env: Env, ready) -> None:
    name = structlog.contextvars.get_contextvars()['component']
    if env.disk.exists(Path(name)):
        raise DataLost(f'{name} is damaged')
    structlog.get_logger().info('serving')
    ready()
    try:
        await asyncio.Event().wait()
    finally:
        with open('stopped', 'a') as file:
            print(name, file=file)


def supervise() -> None:
    ENTRY_POINTS.update(dict.fromkeys(ENTRY_POINTS, EntryPoint('', __name__, f'{__name__}:Settings')))
    layout = Layout(Path.cwd(), ClusterSettings(stores=2, nodes=0, managers=1, single_process=True))
    upkeep = SimpleNamespace(look=str, replan=lambda component: component, place=Path.cwd)
    components = [replace(component, flags=('--id', str(component.number))) for component in all_components(layout)]
    SingleSupervisor(layout, components, Env.real(), lambda *words: print(*words, sep='|'), upkeep).run()


def reports(supervisor: subprocess.Popen[str], what: str, *names: str) -> dict[str, str]:
    """Read until this was reported of all the components, and return the details."""
    found: dict[str, str] = {}
    while found.keys() < set(names):
        happened, name, detail = supervisor.stdout.readline().rstrip('\n').split('|')
        if happened == what and name in names:
            found[name] = detail
    return found


def process_of(data: Path) -> psutil.Process:
    [pid] = {json.loads((data / 'run' / f'{name}.pid').read_text())['pid'] for name in NAMES}
    return psutil.Process(pid)


@pytest.fixture
def supervisor(tmp_path):
    """A supervisor whose components are ready, after store-2 has failed at first."""
    for folder in ('logs', 'run'):
        (tmp_path / folder).mkdir()
    (tmp_path / 'store-2').touch()
    argv = [sys.executable, '-uc', f'import {__name__} as this; this.supervise()']
    environment = os.environ | {'PYTHONPATH': str(ROOT)}
    with subprocess.Popen(argv, cwd=tmp_path, env=environment, stdout=subprocess.PIPE, text=True) as process:
        try:
            reports(process, 'ready', 'store-1', 'api-1', 'manager-1')
            assert reports(process, 'died', 'store-2')['store-2'].startswith('store-2 is damaged (starts again in')
            (tmp_path / 'store-2').unlink()
            reports(process, 'ready', 'store-2')
            yield process
        finally:
            process.kill()


def test_a_component_restarts_alone_and_all_restart_when_their_process_is_killed(supervisor, tmp_path):
    for name in NAMES:
        lines = [json.loads(line) for line in (tmp_path / 'logs' / f'{name}.log').read_text().splitlines()]
        assert [line['component'] for line in lines if line['event'] == 'serving'] == [name]
    first = process_of(tmp_path)
    first.kill()
    assert all(why.startswith('signal 9') for why in reports(supervisor, 'died', *NAMES).values())
    reports(supervisor, 'ready', *NAMES)
    second = process_of(tmp_path)
    assert second != first

    supervisor.terminate()
    assert supervisor.wait() == 0
    assert not second.is_running()
    assert (tmp_path / 'stopped').read_text().split() == ['manager-1', 'api-1', 'store-1', 'store-2']


def test_the_components_stop_in_order_when_the_supervisor_is_killed(supervisor, tmp_path):
    components = process_of(tmp_path)
    supervisor.send_signal(signal.SIGKILL)
    assert wait_for_exit([components], 60) == []
    assert (tmp_path / 'stopped').read_text().split() == ['manager-1', 'api-1', 'store-1', 'store-2']


def test_a_components_log_is_rotated_under_its_descriptor_and_may_be_deleted(tmp_path, monkeypatch):
    monkeypatch.setattr(logs, 'LOG_BYTES_MAX', 4)
    path = tmp_path / 'api-1.log'
    file = logs.LogFile(path, logs.NEW)
    with open(file.fileno(), 'w') as descriptor:
        file.write('first')
        descriptor.write('next')
        assert not os.get_inheritable(file.fileno())
    assert (path.with_suffix('.log.1').read_text(), logs.last_error(path)) == ('first', 'next')
    path.unlink()
    assert logs.last_error(path) == ''
