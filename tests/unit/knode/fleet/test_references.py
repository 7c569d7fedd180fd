"""The ConfigMaps and Secrets without which a simulated pod does not start."""

import pytest

from kcore.meta.gvk import CONFIGMAPS, SECRETS
from knode.fleet.references import Need, of_volumes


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
