"""What an earlier release of Kubernetes stored is read as the cluster's release has it."""

import orjson
import pytest

from kapi.kinds import KINDS
from kapi.release.older_objects import OlderKubernetesObjects
from kapi.storage.codec import encode
from kapi.storage.compression import CompressedStorage
from kapi.storage.urls import open_storage
from kcore.features.gates import gates_of

KEY = '/registry/apps/statefulsets/default/a'
UNDATED = {'template': {'metadata': {'creationTimestamp': None, 'labels': {'a': 'b'}}}}


@pytest.fixture
def read(env):
    """Stores a spec, and returns it as a cluster of this release reads it."""

    async def spec_in(release, spec, api_version='apps/v1'):
        gates = gates_of(release)
        inner = open_storage('memory://', env)
        obj = {'kind': 'StatefulSet', 'apiVersion': api_version, 'metadata': {'name': 'a'}, 'spec': spec}
        await inner.create(KEY, encode(obj))
        storage = CompressedStorage(inner, OlderKubernetesObjects([k.under(gates) for k in KINDS], gates).converted)
        return orjson.loads((await storage.get(KEY)).value)['spec']

    return spec_in


async def test_a_template_loses_its_null_timestamp_after_1_33_and_gets_no_defaults(read):
    assert await read('1.33', UNDATED) == UNDATED
    spec = await read('1.34', UNDATED)
    assert spec['template']['metadata'] == {'labels': {'a': 'b'}}
    assert 'replicas' not in spec


async def test_a_custom_resource_keeps_its_null_timestamp(read):
    assert await read('1.37', UNDATED, 'apps.example.com/v1') == UNDATED


@pytest.mark.parametrize(
    ('release', 'stored', 'most'), [('1.33', {}, None), ('1.37', {}, 1), ('1.37', {'maxUnavailable': 3}, 3)]
)
async def test_a_statefulset_gets_the_default_of_max_unavailable_with_its_gate(read, release, stored, most):
    strategy = {'type': 'RollingUpdate', 'rollingUpdate': {'partition': 0, **stored}}
    spec = await read(release, {'updateStrategy': strategy})
    assert spec['updateStrategy']['rollingUpdate'].get('maxUnavailable') == most
