"""What an agent saves for a start without the API."""

import asyncio
from types import SimpleNamespace
from typing import Any

import orjson
import pytest
from structlog.testing import capture_logs

from kclient.informer import Informer
from kclient.reflector import Begin, Commit, Delete, Put
from kcore.meta.gvk import PODS
from kcore.tasks import start_detached, stop
from knode.network import known
from knode.network.policy import saved
from knode.node.linux.permits import Permit
from tests.lab.waiting import until
from tests.support.kapi.iterations import calls_by_iteration


def pod(name: str, version: int = 1, phase: str = 'Running') -> dict[str, Any]:
    container = {'ports': [{'hostPort': 80}], 'env': [{'name': 'A', 'value': 'private'}]}
    meta = {'name': name, 'namespace': 'd', 'resourceVersion': str(version)}
    return {'metadata': meta, 'spec': {'containers': [container]}, 'status': {'phase': phase}}


@pytest.fixture
async def agent(env, tmp_path, monkeypatch):
    """Starts an agent's `Known`, after ending the one before. Returns its informer and the mirror."""
    monkeypatch.setattr(known, 'PATIENCE_S', 0.0)
    client: Any = SimpleNamespace(env=env)
    tasks = []

    async def start():
        await stop(*tasks)
        source = Informer(client, PODS)
        memory = known.PersistedInformers(client, tmp_path, restores=True)
        mirror = memory.mirror(source)
        tasks.append(start_detached('known', memory.run()))
        return source, mirror

    source, _ = await start()
    source.apply([Begin(), Put(pod('a')), Put(pod('b')), Commit('1')])
    await until((tmp_path / known.FILE).exists)
    yield start
    await stop(*tasks)


async def test_saved_objects_serve_until_the_api_answers_and_replaces_them(agent, tmp_path):
    assert b'private' not in (tmp_path / known.FILE).read_bytes()
    source, mirror = await agent()
    await mirror.synced()
    assert [*mirror.store] == ['d/a', 'd/b']
    assert not source.has_synced
    source.apply([Begin(), Put(pod('a', phase='Failed')), Commit('1')])
    await until(lambda: mirror.store.list() == [pod('a', phase='Failed')])


async def test_the_ports_of_a_sidecar_are_saved_too(agent, tmp_path):
    source, _ = await agent()
    meshed = pod('meshed')
    sidecar = {'restartPolicy': 'Always', 'ports': [{'containerPort': 15001}]}
    meshed['spec']['initContainers'] = [sidecar | {'env': [{'name': 'A', 'value': 'private'}]}]
    source.apply([Begin(), Put(meshed), Commit('1')])
    await until(lambda: b'meshed' in (tmp_path / known.FILE).read_bytes())
    _, mirror = await agent()
    await mirror.synced()
    assert mirror.store.get('d/meshed')['spec'].get('initContainers') == [sidecar]


async def test_a_long_list_is_mirrored_and_saved_in_steps_and_no_change_meanwhile_is_lost(agent, tmp_path, monkeypatch):
    mirrored = calls_by_iteration(monkeypatch, known._Mirror, '_transform_and_share')
    encoded = calls_by_iteration(monkeypatch, orjson, 'Fragment')
    source, mirror = await agent()
    source.apply([Begin(), *(Put(pod(f'p{n}')) for n in range(1_000)), Commit('1')])
    await until(lambda: mirrored, every_s=0)
    assert not mirror.has_synced
    source.apply([Delete(pod('p0')), Put(pod('p1', 2, 'Failed')), Put(pod('new'))])
    await until(lambda: b'"new"' in (tmp_path / known.FILE).read_bytes())
    assert mirror.store.list() == source.store.list()
    assert len(encoded) > 1


async def test_a_damaged_file_is_not_served_and_is_written_anew(agent, tmp_path):
    path = tmp_path / known.FILE
    path.write_bytes(path.read_bytes().replace(b':80', b':81'))
    with capture_logs() as logged:
        source, mirror = await agent()
        await until(lambda: any('is damaged' in line.get('err', '') for line in logged))
    assert not mirror.has_synced
    source.apply([Begin(), Put(pod('a')), Commit('1')])
    await until(lambda: b':80' in path.read_bytes())


async def test_a_burst_of_changes_is_not_written_change_by_change(agent, env, monkeypatch):
    monkeypatch.setattr(known, 'PAUSE_S', 3600.0)
    source, _ = await agent()
    writes = []
    monkeypatch.setattr(env.disk, 'replace', lambda *args: writes.append(args))
    source.apply([Begin(), Commit('1')])
    await until(lambda: writes)
    for n in range(100):
        source.apply([Put(pod(f'p{n}'))])
        await asyncio.sleep(0)
    assert len(writes) == 1


async def test_egress_permits_are_read_as_they_were_saved_or_not_at_all(env, tmp_path):
    egress = {'127.64.0.2': frozenset({Permit(((1, 9),), 'TCP', ((80, 80),))}), '127.64.0.3': frozenset()}
    await saved.SavedEgress(env.disk, tmp_path).save(egress)
    assert saved.SavedEgress(env.disk, tmp_path).load() == egress
    path = tmp_path / saved.FILE
    path.write_bytes(path.read_bytes().replace(b'80,80', b'80,90'))
    assert saved.SavedEgress(env.disk, tmp_path).load() is None
