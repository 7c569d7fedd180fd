"""A function that runs as a container finds its claim's files on each simulated node."""

import pytest

from kubeling.testing import Cluster
from tests.support.testing.objects import obj, pod, pod_spec

pytestmark = pytest.mark.kubeling
SHARED = {'accessModes': ['ReadWriteMany']}


async def count(container):
    with container.path('/data/count').open('a') as file:
        file.write('x')
    container.log(container.path('/data/count').read_text())


async def output(cluster, name, node, claim):
    volumes = [{'name': 'data', 'persistentVolumeClaim': {'claimName': claim}}]
    mounts = [{'name': 'data', 'mountPath': '/data'}]
    there = {'kubernetes.io/hostname': node}
    spec = pod_spec('count', {'volumeMounts': mounts}, volumes=volumes, restartPolicy='Never', nodeSelector=there)
    await cluster.apply(pod(f'{claim}-{name}', spec))
    await cluster.eventually(f'pod/{claim}-{name}', 'Succeeded')
    return (await cluster.logs(f'{claim}-{name}')).strip()


async def test_a_claim_has_the_same_files_on_both_nodes_and_in_a_fork_unless_its_host_path_names_a_node():
    request = SHARED | {'resources': {'requests': {'storage': '1'}}}
    volume = SHARED | {'capacity': {'storage': '1'}, 'hostPath': {'path': '/mnt/data'}}
    rule = {'key': 'kubernetes.io/hostname', 'operator': 'In', 'values': ['node-2']}
    affinity = {'nodeAffinity': {'required': {'nodeSelectorTerms': [{'matchExpressions': [rule]}]}}}
    async with Cluster() as cluster:
        cluster.image('count', count)
        await cluster.apply(obj('PersistentVolumeClaim', 'built-in', spec=request))
        for name, more in (('by-hand', {}), ('affine', affinity)):
            await cluster.apply(
                obj('PersistentVolume', name, spec=volume | more),
                obj('PersistentVolumeClaim', name, spec=request | {'storageClassName': '', 'volumeName': name}),
            )
        for claim in ('built-in', 'by-hand'):
            assert await output(cluster, 'a', 'node-1', claim) == 'x'
            assert await output(cluster, 'b', 'node-2', claim) == 'xx'
        async with cluster.fork() as fork:
            assert await output(fork, 'c', 'node-2', 'by-hand') == 'xxx'
        assert await output(cluster, 'c', 'node-2', 'by-hand') == 'xxx'
        assert await output(cluster, 'a', 'node-2', 'affine') == 'x'
