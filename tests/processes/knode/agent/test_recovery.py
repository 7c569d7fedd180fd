"""A real agent whose files are damaged or gone: its pods keep their addresses and data, and none runs twice."""

import hashlib
import random
import shutil
from pathlib import Path

import pytest

from kcore.meta.gvk import EVENTS, PODS, SECRETS
from knode.pods.memory_volumes import LINK
from knode.pods.model import Start
from knode.pods.plan import decide_actions
from kubeling.cluster.supervisor.pod_ends import kill_pods
from tests.lab.live_files import content_of, paths_below
from tests.lab.waiting import until
from tests.support.damage import YEAR_S, flip_bit
from tests.support.hush import hushed
from tests.support.knode.agent.fixtures import client, running, wait_for, world  # noqa: F401 — fixtures
from tests.support.knode.agent_world import World, pod, writing_to

# ruff: noqa: F811


def container(p: dict) -> dict:
    return p['status']['containerStatuses'][0]


def directory(world: World, p: dict) -> Path:
    return world.root / 'n1' / 'pods' / p['metadata']['uid']


def digest(word: str) -> str:
    return hashlib.sha256(hushed(word).encode()).hexdigest()


async def remove(client, *names: str) -> None:
    for name in names:
        await client.delete(PODS, name, 'default')
    for name in names:
        await wait_for(client, name, lambda p: p is None)


@pytest.mark.parametrize('loss', ['restore', 'power cut'])
async def test_pods_keep_their_addresses_and_none_runs_twice_when_the_node_loses_its_files(world, client, loss):
    runs = world.root / 'runs'
    made = {}
    for name in ('web', 'db'):  # the API lists them the other way round
        await client.create(PODS, pod(name, 'sleep', '1000', volumes=[{'name': 'v', 'emptyDir': {}}]))
        made[name] = await wait_for(client, name, running)
    once = pod('once', 'sh', '-c', f'echo ran >> {runs}; sleep 1000', restartPolicy='Never')
    await client.create(PODS, writing_to(world.root, once))
    made['once'] = await wait_for(client, 'once', running)
    await until(runs.exists)
    data = directory(world, made['db']) / 'volumes' / 'v' / 'data'
    data.write_text('kept')

    await world.kill('knode')
    kill_pods(world.root / 'n1', world.env)
    if loss == 'restore':
        shutil.rmtree(world.root / 'n1' / 'pods')
    else:
        for name, file in (('web', 'pod.json'), ('db', 'pod.json'), ('once', 'shim.json')):
            (directory(world, made[name]) / file).write_bytes(b'')
    await world.start_agent()

    for name in ('web', 'db'):
        now = await wait_for(client, name, lambda p: running(p) and container(p)['restartCount'] == 1)
        assert now['status']['podIPs'] == made[name]['status']['podIPs']
    once = await wait_for(client, 'once', lambda p: p['status']['phase'] == 'Failed')
    assert container(once)['state']['terminated']['reason'] == 'ContainerStatusUnknown'
    assert runs.read_text() == 'ran\n'
    assert loss == 'restore' or data.read_text() == 'kept'
    await remove(client, *made)


async def test_reboots_do_not_add_up_to_a_crash_loop(world, client):
    await client.create(PODS, pod('p', 'sleep', '1000'))
    await wait_for(client, 'p', running)
    for count in (1, 2, 3):
        await world.kill('knode')
        kill_pods(world.root / 'n1', world.env)
        await world.start_agent()
        await wait_for(client, 'p', lambda p, count=count: running(p) and container(p)['restartCount'] == count)
    await remove(client, 'p')
    assert 'BackOff' not in {event['reason'] for event in (await client.list(EVENTS, 'default')).items}


async def test_a_running_pod_goes_on_whichever_bit_of_its_checkpoint_is_flipped(world, client):
    rng = random.Random(5)
    names = [f'p{n}' for n in range(6)]
    for name in names:
        await client.create(PODS, pod(name, 'sleep', '1000', restartPolicy='Never'))
    before = [await wait_for(client, name, running) for name in names]
    await world.kill('knode')
    for p in before:
        flip_bit(directory(world, p) / 'pod.json', rng)
        flip_bit(directory(world, p) / 'shim.json', rng)
    await world.start_agent()

    async def rebuilt() -> int:
        return sum(e['reason'] == 'CheckpointDamaged' for e in (await client.list(EVENTS, 'default')).items)

    await until(rebuilt, lambda count: count == len(names))
    for name, p in zip(names, before, strict=True):
        await client.patch(PODS, name, {'status': {'containerStatuses': None}}, 'default', subresource='status')
        now = await wait_for(client, name, running)
        assert (container(now), now['status']['podIP']) == (container(p), p['status']['podIP'])
    await remove(client, *names)


@pytest.mark.needs('userns')
async def test_a_running_pod_keeps_its_secrets_when_a_logout_empties_dev_shm(world, client):
    secret = {'metadata': {'name': 's', 'namespace': 'default'}, 'stringData': {'k': hushed('one')}}
    await client.create(SECRETS, secret)
    seen = world.root / 'seen'
    reader = pod('p', 'sh', '-c', f'while sleep 0.05; do sha256sum < /kubeling-secret/k > {seen}; done')
    reader['spec']['volumes'] = [{'name': 'v', 'secret': {'secretName': 's'}}]
    reader['spec']['containers'][0]['volumeMounts'] = [{'name': 'v', 'mountPath': '/kubeling-secret'}]
    made = await client.create(PODS, writing_to(world.root, reader))
    await until(lambda: seen.exists() and seen.read_text().startswith(digest('one')))

    shm = (world.root / 'n1' / LINK).resolve()
    outside = [*paths_below(shm), *paths_below(directory(world, made))]
    assert not [path for path in outside if hushed('one').encode() in content_of(path)]
    shutil.rmtree(shm, ignore_errors=True)
    await client.patch(SECRETS, 's', {'stringData': {'k': hushed('two')}}, 'default')
    await until(seen.read_text, lambda text: text.startswith(digest('two')))
    assert container(await wait_for(client, 'p', running))['restartCount'] == 0
    await remove(client, 'p')


def test_a_container_that_ended_while_the_clock_was_ahead_is_restarted(make_pod, make_record, make_view):
    ended = make_record(ended=1, age=-YEAR_S, backoff_s=10.0)
    assert [type(action) for action in decide_actions(make_view(make_pod(), ended)).actions] == [Start]
