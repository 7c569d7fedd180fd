"""Real helper processes in `kctl cluster status` and at `down`. The test's process stands for the components."""

import asyncio
import os
import subprocess
import sys
from contextlib import ExitStack, closing
from unittest.mock import AsyncMock

import pytest

from kcore import hangs
from kcore.env import Env
from knode.network.netns.networks import PodNetworks
from knode.node.naming import pod_networks_name
from knode.runtime.process import ProcessDriver
from kubeling.cluster.access import shell
from kubeling.cluster.directory import supervisors
from kubeling.cluster.directory.holder import holder_of
from kubeling.cluster.directory.processes import pid_file_content
from kubeling.cluster.lifecycle.down import down
from kubeling.cluster.reports import helpers, roles, snapshot, status
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings
from kubeling.cluster.supervisor.core import Supervisor
from kubeling.cluster.supervisor.upkeep import LocalUpkeep
from tests.lab.waiting import until
from tests.support.hangs import has_ended
from tests.support.knode.fixtures import Rig
from tests.support.knode.network.netns.fixtures import IDS

pytestmark = pytest.mark.needs('userns')
ENV = Env.real()


@pytest.fixture
def layout(tmp_path, base, monkeypatch):
    monkeypatch.setattr(hangs, 'PING_S', 3600)
    monkeypatch.setattr(roles, 'holders', AsyncMock(return_value={}))
    (tmp_path / 'run').mkdir()
    return Layout(tmp_path, ClusterSettings(port_base=base, nodes=1))


@pytest.fixture
async def networks(layout):
    with closing(PodNetworks(ENV, pod_networks_name(layout.api_urls()), IDS)) as made:
        await made.prepare()
        holder = holder_of(layout)
        yield made
    hangs.resume(holder)
    await until(lambda: has_ended(holder))


@pytest.fixture
async def node(layout):
    rig = Rig(ENV, ProcessDriver(ENV), layout.data / 'node-1/pods')
    yield rig
    for pod in list(rig.driver._pods.values()):
        await rig.driver.remove(pod.handle)
    await rig.driver.close()


@pytest.fixture
def child():
    """Starts a process with these words in its command line."""
    with ExitStack() as stack:

        def start(*words):
            argv = [sys.executable, '-Sc', 'print(flush=True); input()', *words]
            process = stack.enter_context(subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
            stack.callback(process.kill)
            process.stdout.readline()
            return process.pid

        yield start


def record(layout, name, pid):
    layout.pid_file(name).write_bytes(pid_file_content(pid))


async def test_status_shows_each_helper_and_says_which_hang(layout, networks, node, *, child, freeze, capsys):
    record(layout, 'node-1', os.getpid())
    shim = (await node.open()).pid
    child('other', '--kubeconfig', '/my/kingress')
    pids = {
        'holder': holder_of(layout).pid,
        'zygote': node.driver._zygote._process.pid,
        'ingress': child('kingress', '--supervised'),
        'shim': shim,
    }

    async def shown():
        status.show_helpers(layout, ENV)
        found = (await snapshot.snapshot(layout, ENV))['helpers']
        return capsys.readouterr().out.splitlines(), {one.pop('kind'): one for one in found if one['pid'] in mine}

    mine = set(pids.values())
    lines, found = await shown()
    assert found == {
        'holder': {'state': 'running', 'pid': pids['holder'], 'of': None, 'pod': None},
        'zygote': {'state': 'running', 'pid': pids['zygote'], 'of': 'node-1', 'pod': None},
        'ingress': {'state': 'running', 'pid': pids['ingress'], 'of': 'node-1', 'pod': None},
        'shim': {'state': 'running', 'pid': shim, 'of': 'node-1', 'pod': 'u1'},
    }
    assert lines[2].split()[:3] == ['holder', 'running', str(pids['holder'])]
    assert sum(line.startswith('ingress') for line in lines) == 1
    assert lines[-1] == 'The helpers of pods: shim (1).'
    frozen = [freeze(pid) for pid in pids.values()]
    lines, found = await shown()
    assert {one['state'] for one in found.values()} == {'frozen'}
    assert {line.partition(' is stopped; ')[0] for line in lines if line.startswith('!')} == {
        f'! the holder of the pod networks (process {pids["holder"]})',
        f'! the zygote of node-1 (process {pids["zygote"]})',
        f'! the ingress of node-1 (process {pids["ingress"]})',
        f'! the shim of the pod u1 on node-1 (process {shim})',
    }
    assert all(map(hangs.resume, frozen))


async def test_a_stopped_cluster_does_not_show_the_holder_of_another_with_its_ports(layout, networks):
    assert helpers.of(layout, ENV) == []


async def test_a_shell_asks_the_holder_that_status_shows(layout, networks):
    [node] = await networks._holder.ask('node', name='node-1', address='127.64.0.1')
    user, entered = await shell._namespaces(layout, 'node-1', ENV)
    assert os.path.sameopenfile(node, entered)
    for fd in filter(None, (node, user, entered)):
        os.close(fd)


async def test_status_says_that_the_supervisor_hangs(layout, child, freeze, capsys):
    pid = freeze(child()).pid
    record(layout, supervisors.SUPERVISOR, pid)
    status.show_helpers(layout, ENV)
    assert f'! supervisor is stopped, so it restarts no component; `kill -CONT {pid}`' in capsys.readouterr().out
    assert (await snapshot.snapshot(layout, ENV))['supervisors'] == {'supervisor': {'state': 'frozen', 'pid': pid}}


@pytest.mark.parametrize('by', ['down', 'the supervisor'])
async def test_a_stop_ends_a_stopped_holder_and_gives_the_containers_of_a_stopped_shim_their_signal(
    layout, networks, node, freeze, by
):
    handle = await node.open()
    marks = layout.data / 'marks'
    await node.start(
        handle, 'sh', '-c', f'trap "echo TERM >> {marks}; exit" TERM; echo up > {marks}; sleep 1000 & wait'
    )
    await until(marks.exists)
    frozen = [freeze(holder_of(layout).pid), freeze(handle.pid)]
    networks.close()
    if by == 'down':
        assert await asyncio.to_thread(down, layout, ENV, print)
    else:
        upkeep = LocalUpkeep(layout, ENV, print)
        await asyncio.to_thread(upkeep.stop_pods, ['node-1'])
        os.close(upkeep._directory)
    await until(lambda: all(map(has_ended, frozen)))
    assert marks.read_text() == 'up\nTERM\n'


def test_the_supervisor_resumes_its_helpers_and_no_frozen_component(layout, child, freeze, monkeypatch):
    backup = freeze(child())
    component = freeze(child())
    monkeypatch.setattr(Supervisor, '_pids', lambda _: {'api-1': component.pid})
    supervisor = Supervisor(layout, [], ENV, print, None)
    with closing(supervisor._selector):
        supervisor._resume_helpers()
    assert [hangs.is_stopped(backup), hangs.is_stopped(component)] == [False, True]
