"""The release as a property of the store, and what decides it."""

import asyncio
from dataclasses import asdict

import pytest

from kapi.release import record
from kapi.storage.urls import open_storage
from kcore.bad_setting import BadSetting
from kcore.features.choice import INHERITED_RELEASE, ReleaseChoice, RequestedChoice, request_file
from kcore.features.gates import DEFAULT, gates_of
from kcore.statefile import write_state
from tests.support.kapi.server.settings import settings


@pytest.fixture
def storage(env):
    return open_storage('memory://', env)


@pytest.fixture
def start(authority, storage, env):
    return lambda **flags: record.settle(storage, settings(authority, **flags), env.disk)


async def test_an_empty_store_gets_the_newest_release_and_an_older_store_stays_at_the_oldest(start, storage):
    assert await start() == ReleaseChoice(DEFAULT.release, is_exact=True)
    await storage.delete(record.KEY)
    await storage.create('/registry/namespaces/default', b'{}')
    revision = await storage.current_revision()
    assert await start() == await start(kubernetes_version='1.33') == INHERITED_RELEASE
    assert await storage.current_revision() == revision


async def test_a_server_without_flags_serves_what_an_earlier_one_was_told(start):
    chosen = await start(
        kubernetes_version='1.34', feature_gates='ContainerRestartRules=true', runtime_config='batch/v1=false'
    )
    assert (
        await start()
        == chosen
        == ReleaseChoice('1.34', ('ContainerRestartRules=true',), ('batch/v1=false',), is_exact=True)
    )
    assert await start(kubernetes_version='1.36', feature_gates='') == ReleaseChoice(
        '1.36', (), ('batch/v1=false',), is_exact=True
    )
    with pytest.raises(BadSetting, match='cannot move down'):
        await start(kubernetes_version='1.34')


async def test_servers_that_start_together_on_an_empty_store_agree(start):
    assert {*await asyncio.gather(start(kubernetes_version='1.35'), start(), start())} == {
        ReleaseChoice('1.35', is_exact=True)
    }


async def test_the_request_that_kctl_leaves_is_fulfilled_once(start, storage, env, tmp_path):
    file = tmp_path / 'release.json'
    write_state(env.disk, file, asdict(ReleaseChoice('1.33', is_exact=True)))
    assert await start(release_file=file) == ReleaseChoice('1.33', is_exact=True)
    write_state(env.disk, request_file(file), asdict(RequestedChoice('1.34')))
    assert await start(release_file=file) == ReleaseChoice('1.34', is_exact=True)
    await record.change(storage, RequestedChoice('1.35'))
    assert await start(release_file=file) == ReleaseChoice('1.35', is_exact=True)


async def test_the_record_of_a_later_kubeling_stops_the_server(start, storage):
    await storage.create(record.KEY, b'{"release": "1.99", "more": 1}')
    with pytest.raises(BadSetting, match='needs a newer Kubeling'):
        await start()


async def test_a_kind_with_objects_is_not_turned_off(start, storage):
    await start()
    await storage.create('/registry/batch/cronjobs/default/a', b'{}')
    with pytest.raises(BadSetting, match=r'cronjobs\.batch would no longer be served'):
        await start(runtime_config='batch/v1=false')
    assert (await start(runtime_config='batch/v1/jobs=false')).runtime_config == ('batch/v1/jobs=false',)


async def test_a_cluster_of_0_8_0_keeps_the_field_that_its_peers_read_and_has_the_gates_of_a_new_one(start, storage):
    await storage.create(record.KEY, b'{"release":"1.35","feature_gates":[],"runtime_config":[],"is_inherited":false}')
    moved = await start(kubernetes_version='1.36')
    assert not moved.is_exact
    assert moved.gates == gates_of('1.36')
    assert await start() == moved


async def test_a_record_without_a_note_leaves_all_objects_to_convert(storage):
    await storage.create(record.KEY, b'{"release":"1.35"}')
    assert await record.unconverted(storage) == ('/registry/', 0)
    revision = await record.note_unconverted(storage, '/registry/apps/')
    assert await record.unconverted(storage) == ('/registry/apps/', revision)
