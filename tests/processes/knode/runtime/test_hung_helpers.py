"""A zygote that hangs is replaced. A pod's shim, tracer and pause process are resumed, so that it loses nothing."""

import asyncio
import json
import socket
import sys

import psutil
import pytest

from kcore import hangs, tasks
from knode.localvolumes import pause
from knode.node.linux import host
from knode.node.linux.userns import UserIdMode
from knode.pods import helpers
from knode.runtime.process import ProcessDriver
from knode.runtime.shim.state import STATE_FILE, entry, latest
from knode.runtime.shim_client import at_work_for
from tests.lab.waiting import until
from tests.support.hangs import has_ended, hurry
from tests.support.knode.runtime.one_id import Pod, driver_with, image_layer

ZYGOTE_LIMIT = 'knode.runtime.zygote.FORK_TIMEOUT_S'
AGENT = """
import asyncio
from kcore.env import Env
from knode.runtime.zygote import Zygote
async def main():
    zygote = Zygote(Env.real())
    await zygote._request({'probe': True, 'own_pids': False})
    print(zygote._process.pid, flush=True)
    input()
asyncio.new_event_loop().run_until_complete(main())
"""


@pytest.mark.parametrize('pings', [False, True], ids=['at a request', 'while idle'])
async def test_a_stopped_zygote_is_replaced_and_its_pods_go_on(rig, freeze, monkeypatch, pings):
    hurry(monkeypatch, ZYGOTE_LIMIT, pings=pings)
    first = await rig.open('u1')
    record = await rig.start(first, 'sleep', '1000')
    old = freeze(rig.driver._zygote._process.pid)
    if pings:
        await until(lambda: has_ended(old))
    assert rig.driver.alive(await rig.open('u2'))
    assert has_ended(old)
    assert rig.driver.alive(first)
    assert host.start_ticks(record.pid) == record.start_ticks


async def test_a_zygote_echoes_a_ping(rig, monkeypatch):
    monkeypatch.setattr(hangs, 'PING_S', 3600)
    await rig.open()
    control: socket.socket = rig.driver._zygote._control
    control.send(hangs.PING)
    assert await asyncio.get_running_loop().sock_recv(control, 10) == hangs.PING


async def test_a_stopped_zygote_ends_with_an_agent_that_is_killed(freeze):
    agent = await asyncio.create_subprocess_exec(sys.executable, '-c', AGENT, stdin=-1, stdout=-1)
    zygote = freeze(int(await agent.stdout.readline()))
    agent.kill()
    await until(lambda: has_ended(zygote))
    await agent.communicate()


async def test_a_stopped_shim_is_resumed_by_a_request_and_by_a_new_agent(rig, env, freeze, monkeypatch):
    hurry(monkeypatch, 'knode.runtime.shim_client.ANSWER_TIMEOUT_S')
    handle = await rig.open()
    first = await rig.start(handle, 'sleep', '1000')
    freeze(handle.pid)
    await rig.start(handle, 'sleep', '1000', name='second')
    await rig.driver.close()
    freeze(handle.pid)
    later = ProcessDriver(env)
    assert await later.recover(handle, lambda: None)
    assert [record.running for record in later.observe(handle)] == [True, True]
    assert host.start_ticks(first.pid) == first.start_ticks
    await later.close()


@pytest.fixture
async def pod(env, tmp_path, request):
    """A pod of the node in `tmp_path`, which is traced or has namespaces and one user id."""
    driver = ProcessDriver(env, traced=True) if request.param == 'traced' else driver_with(UserIdMode.SINGLE)
    if request.param == 'traced':
        await driver.prepare()
    made = await Pod(driver, tmp_path / 'pods/u1', image_layer(tmp_path / 'layer', UserIdMode.SINGLE)).open()
    yield made
    await driver.remove(made.handle)
    await driver.close()


@pytest.mark.needs('userns', 'busybox')
@pytest.mark.parametrize(
    ('pod', 'kinds'), [('one id', ['pause', 'shim', 'tracer']), ('traced', ['shim', 'tracer'])], indirect=['pod']
)
async def test_the_agent_resumes_stopped_helpers_unless_their_pod_is_paused(
    pod, kinds, env, tmp_path, *, freeze, monkeypatch
):
    monkeypatch.setattr(helpers, 'LOOK_S', 0.01)
    script = 'until [ -e /data/go ]; do sleep 0.02; done'
    working = await pod.start('sh', '-c', script, user='app', mounts=[pod.data], share_pids=True)
    await pod.start('sleep', '1000', user='app', share_pids=True)
    found = list(helpers.of_node(tmp_path, env))
    assert sorted(helper.kind for helper in found) == kinds
    frozen = [freeze(helper.process.pid) for helper in found]

    record = tmp_path / pause.RECORD
    record.write_text(json.dumps({'u1': [pod.handle.pid, pod.handle.start_ticks, []]}))
    assert [helper.kind for helper in helpers.resume_stopped(tmp_path, env)] == ['shim']
    watching = tasks.start_detached('watch', helpers.watch(tmp_path, env))
    record.unlink()
    await until(lambda: not any(map(hangs.is_stopped, frozen)))
    await tasks.stop(watching)

    (pod.volume / 'go').touch()
    assert (await pod.ended(working)).exit_code == 0


@pytest.mark.parametrize(
    ('rig', 'kinds'),
    [pytest.param('own', ['shim', 'pause'], marks=pytest.mark.needs('userns')), ('machine', ['shim'])],
    indirect=['rig'],
)
async def test_a_stopped_program_is_not_resumed_and_neither_is_its_orphan(rig, kinds, env, tmp_path, freeze):
    rig.root = tmp_path / 'pods'
    handle = await rig.open()
    record = await rig.start(handle, 'sh', '-c', '(sleep 1001 &); exec sleep 1000')
    shim = psutil.Process(handle.pid)
    programs = await until(lambda: len(found := [p for p in shim.children(True) if p.name() == 'sleep']) == 2 and found)
    assert record.pid in [freeze(process.pid).pid for process in programs]
    assert helpers.resume_stopped(tmp_path, env) == []
    assert [helper.kind for helper in helpers.of_node(tmp_path, env)] == kinds


async def test_a_shim_that_sleeps_is_judged_by_its_youngest_child_while_that_is_busy(rig, freeze):
    handle = await rig.open()
    await rig.start(handle, 'sleep', '1000')
    await until(lambda: at_work_for(handle.pid).pid == handle.pid)
    busy = await rig.start(handle, 'sh', '-c', 'while :; do :; done', name='busy')
    await until(lambda: at_work_for(handle.pid).pid == busy.pid)
    shim = freeze(handle.pid)
    assert at_work_for(handle.pid) == shim


async def test_a_later_process_with_the_pid_of_a_shim_is_no_helper(rig, env, tmp_path):
    rig.root = tmp_path / 'pods'
    await rig.open()
    (rig.root / 'without-a-sandbox').mkdir()
    [shim] = helpers.of_node(tmp_path, env)
    saved = shim.pod / STATE_FILE
    state = latest(saved.read_bytes())
    saved.write_bytes(entry(state | {'start_ticks': state['start_ticks'] - 1}))
    assert list(helpers.of_node(tmp_path, env)) == []
