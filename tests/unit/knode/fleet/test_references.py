"""The ConfigMaps and Secrets without which a simulated pod does not start."""

import asyncio
from unittest import mock

import pytest

from kclient.errors import ClientError
from kcore.meta.gvk import CONFIGMAPS, SECRETS
from kcore.tasks import start_detached, stop
from knode.fleet.references import Need, References, of_volumes


@pytest.mark.parametrize(
    ('resource', 'volume', 'found', 'problem'),
    [
        (CONFIGMAPS, 'v', {'data': {'k': ''}}, ''),
        (CONFIGMAPS, 'v', {'binaryData': {'k': ''}}, ''),
        (CONFIGMAPS, '', {'binaryData': {'k': ''}}, "couldn't find key k in ConfigMap ns/one"),
        (CONFIGMAPS, 'v', {'data': {'l': ''}}, 'configmap references non-existent config key: k'),
        (SECRETS, 'v', {'data': {'l': ''}}, 'references non-existent secret key: k'),
        (SECRETS, 'v', None, 'secret "one" not found'),
    ],
)
def test_a_missing_key_gets_the_kubelets_message_and_only_volumes_see_binary_data(resource, volume, found, problem):
    assert Need(resource, 'ns', 'one', ('k',), volume).problem(found) == problem


def test_a_pod_needs_the_sources_of_its_mounted_volumes_that_are_not_optional(make_pod):
    sources = [{'secret': {'name': 'spare', 'optional': True}}, {'configMap': {'name': 'map', 'items': [{'key': 'k'}]}}]
    volumes = [
        {'name': 'a', 'secret': {'secretName': 'secret'}},
        {'name': 'b', 'projected': {'sources': sources}},
        {'name': 'unmounted', 'configMap': {'name': 'unused'}},
    ]
    pod = make_pod(volumes=volumes, containers=[{'name': 'c', 'volumeMounts': [{'name': 'a'}, {'name': 'b'}]}])
    assert [*of_volumes(pod)] == [
        Need(SECRETS, 'default', 'secret', (), 'a'),
        Need(CONFIGMAPS, 'default', 'map', ('k',), 'b'),
    ]


async def test_checks_that_wait_together_share_their_reads_and_each_gets_its_first_problem(env):
    reads = []

    async def get(resource, name, namespace):
        reads.append(name)
        if name == 'unread':
            raise ClientError('no server answers')
        return {'data': {'k': ''}}

    met = Need(CONFIGMAPS, 'ns', 'one', ('k',))
    unmet = met._replace(keys=('l',))
    references = References(mock.Mock(env=env, get=get))
    problems = asyncio.Queue()
    for needs in ([met], [met, unmet], [unmet._replace(volume='v'), unmet], [met._replace(name='unread')]):
        references.check(needs, problems.put_nowait)
    running = start_detached('references', references.run())
    found = [await problems.get() for _ in range(4)]
    await stop(running)
    assert found == [
        '',
        "couldn't find key l in ConfigMap ns/one",
        'MountVolume.SetUp failed for volume "v" : configmap references non-existent config key: l',
        'configmap "unread" was not read: no server answers',
    ]
    assert reads == ['one', 'unread']
