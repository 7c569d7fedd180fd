"""Volumes made of API objects are kept current."""

import asyncio
from datetime import timedelta

import pytest

from kcore.network import pem
from kcore.tasks import start_detached, stop
from tests.support.knode.pods.volumes.fixtures import content
from tests.support.rig import VirtualNode


async def test_a_missing_object_keeps_the_old_files_and_holds_up_no_other_volume(volumes, make_pod):
    names = ('one', 'two')
    pod = make_pod(volumes=[{'name': n, 'configMap': {'name': n}} for n in names])
    await volumes.set_up(pod)
    volumes.objects.maps = {'two': {'k': '2'}}
    await volumes.refresh(pod)
    assert [content(volumes.path(n)) for n in names] == [{'k': '1'}, {'k': '2'}]


async def test_a_changed_object_reaches_its_files_without_waiting_for_the_next_round(volumes, make_pod, eventually):
    pod = make_pod(volumes=[{'name': 'one', 'configMap': {'name': 'one'}}])
    await volumes.set_up(pod)
    volumes._state.take(pod)
    (ref,) = volumes.objects.followed
    volumes.objects.on_change(ref, '1')
    assert not volumes.stale.is_set()  # that is the one it has read
    fresh = start_detached('fresh', volumes.keep_fresh())
    volumes.objects.maps = {'one': {'k': '2'}}
    volumes.objects.version = '2'
    volumes.objects.on_change(ref, '2')
    await eventually(lambda: content(volumes.path('one')) == {'k': '2'})
    await stop(fresh)


async def test_each_pass_lists_the_trust_bundles_once_for_all_volumes_and_sources(volumes, make_pod):
    lists = [[b'first'], [b'second']]

    async def read_all(resource):
        spec = {'trustBundle': pem.certificates(lists.pop(0))}
        return [{'metadata': {'name': name}, 'spec': spec} for name in 'ab']

    volumes.objects.read_all = read_all
    sources = [{'clusterTrustBundle': {'name': name, 'path': name}} for name in 'ab']
    pod = make_pod(volumes=[{'name': name, 'projected': {'sources': sources}} for name in 'vw'])

    await volumes.set_up(pod)
    assert [content(volumes.path(name)) for name in 'vw'] == [dict.fromkeys('ab', pem.certificates([b'first']))] * 2
    await volumes.refresh(pod)
    assert [content(volumes.path(name)) for name in 'vw'] == [dict.fromkeys('ab', pem.certificates([b'second']))] * 2


def requests_of(node, volume, script, issuers_ahead_s=()):
    """The seconds at which a pod with this volume asks the API for a token or an object, while `script` runs."""
    times = []
    offsets = iter(issuers_ahead_s)

    async def token(*args):
        times.append(round(node.now))
        await asyncio.sleep(0.01)  # the refresher starts before the first answer
        return 'token', next(offsets, 0)

    async def read(*args):
        text, _ = await token()
        return {'metadata': {}, 'data': {'k': text}}

    async def run():
        node.create('p', volumes=[{'name': 'v', **volume}])
        await script()

    node.host.objects.token = token
    node.host.objects.read = read
    node.run(run)
    return times


def token_volume(seconds):
    return {'projected': {'sources': [{'serviceAccountToken': {'path': 't', 'expirationSeconds': seconds}}]}}


@pytest.mark.parametrize(('watched', 'period'), [(True, 600), (False, 60)])
def test_a_watched_object_is_polled_less_often(tmp_path, watched, period):
    node = VirtualNode(tmp_path)
    node.host.objects.is_watching = lambda refs: watched
    assert requests_of(node, {'configMap': {'name': 'm'}}, lambda: asyncio.sleep(1210)) == [*range(0, 1210, period)]


@pytest.mark.parametrize(('lifetime', 'age'), [(600, 480), (610, 488), (3600, 2880)])
def test_a_token_is_renewed_at_80_percent_of_its_lifetime(tmp_path, lifetime, age):
    times = requests_of(VirtualNode(tmp_path), token_volume(lifetime), lambda: asyncio.sleep(2 * lifetime))
    assert times == [0, age, 2 * age]


@pytest.mark.parametrize('jump', [36_000, -36_000], ids=['suspended', 'set back'])
def test_a_token_is_renewed_within_seconds_of_a_jump_of_the_clock(tmp_path, monkeypatch, jump):
    node = VirtualNode(tmp_path)
    clock = type(node.env.clock)

    async def script():
        await asyncio.sleep(11)
        monkeypatch.setattr(clock, 'wall', lambda self, wall=clock.wall: wall(self) + timedelta(seconds=jump))
        await asyncio.sleep(200)

    assert requests_of(node, token_volume(3600), script) == [0, jump + 12]


@pytest.mark.parametrize(('ahead_s', 'age'), [(36_000, 60), (-36_000, 60), (-240, 240), (240, 480)])
def test_a_token_from_a_server_with_another_time_is_renewed_early(tmp_path, ahead_s, age):
    assert requests_of(VirtualNode(tmp_path), token_volume(600), lambda: asyncio.sleep(485), [ahead_s]) == [0, age]


async def test_immutable_objects_and_released_volumes_are_not_watched(volumes, make_pod):
    optional = {'name': 'absent', 'secret': {'secretName': 'absent', 'optional': True}}
    pod = make_pod(volumes=[{'name': 'one', 'configMap': {'name': 'one'}}, optional])
    await volumes.set_up(pod)
    assert {name for _, _, name in volumes.objects.followed} == {'one', 'absent'}
    volumes.objects.immutable = True
    await volumes.refresh(pod)
    assert {name for _, _, name in volumes.objects.followed} == {'absent'}
    volumes.release()
    assert not volumes.objects.followed


async def test_the_volumes_of_a_previous_agent_are_refreshed_at_once(volumes, make_pod, eventually):
    pod = make_pod(volumes=[{'name': 'one', 'configMap': {'name': 'one'}}])
    volumes._state.take(pod)
    volumes.resume()
    fresh = start_detached('fresh', volumes.keep_fresh())
    await eventually(lambda: volumes.objects.followed)
    await stop(fresh)
    assert content(volumes.path('one')) == {'k': '1'}
