"""The registry and `kctl cluster save` in a cluster of two machines."""

import json
import shutil
from functools import partial

import pytest

from kubeling.cluster.archives.saved import file, objects
from tests.lab.cluster import LabCluster, until
from tests.lab.machines import Lab

pytestmark = [pytest.mark.timeout(400), pytest.mark.needs('lab', 'busybox')]

IMAGE = 'localhost:6455/app'
APPEND = 'echo $HOSTNAME >> /data/starts; busybox cat /data/starts; exec busybox sleep 600'


def pod_with_claim(node):
    """A pod of the registry's image, which notes each of its starts in a volume and prints the notes."""
    claim = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '10Mi'}}}
    container = {
        'name': 'c',
        'image': IMAGE,
        'command': ['busybox', 'sh', '-c', APPEND],
        'volumeMounts': [{'name': 'data', 'mountPath': '/data'}],
    }
    spec = {
        'nodeSelector': {'kubernetes.io/hostname': node},
        'terminationGracePeriodSeconds': 0,
        'containers': [container],
        'volumes': [{'name': 'data', 'ephemeral': {'volumeClaimTemplate': {'spec': claim}}}],
    }
    return json.dumps({'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': node}, 'spec': spec})


def test_all_machines_pull_from_the_registry_and_a_copy_has_all_their_volumes(tmp_path):
    with Lab(tmp_path) as lab:
        cluster = LabCluster(lab)
        km1, km2 = cluster.form(1, 1)
        kctl = partial(cluster.kctl, km1)

        def await_starts(count, *where):
            for pod in ('km1', 'km2'):
                until(
                    f'start {count} of {pod}',
                    lambda pod=pod: kctl(*where, 'logs', pod, check=False).split() == [pod] * count,
                    90,
                )

        kctl('cluster', 'down')
        assert '0 volumes' in kctl('cluster', 'save', 'stopped.kubeling')
        cluster.start(km1, 'kctl', 'server', '--registry')
        assert 'registry at localhost:6455' in cluster.ready(km1)
        until('the agent to learn of the registry', lambda: 'node-1 died' in cluster.output(km2))
        assert 'localhost:6455' in kctl('get', '-n', 'kube-public', 'configmap/local-registry-hosting', '-o', 'yaml')
        second = cluster.kctl(
            lab.machine(), 'server', '--registry', '--join=km1:6443', '--token', cluster.tokens['server'], check=False
        )
        assert "km1 has the cluster's registry" in second

        context = km1.home / 'app'
        context.mkdir()
        shutil.copy(shutil.which('busybox'), context)
        (context / 'Dockerfile').write_text('FROM scratch\nCOPY busybox /bin/')
        assert f'pushed {IMAGE}' in kctl('image', 'build', '-t', IMAGE, 'app')
        for node in ('km1', 'km2'):
            kctl('apply', '-f', '-', input=pod_with_claim(node))
        await_starts(1)

        assert 'run this command on a server' in cluster.kctl(km2, 'cluster', 'save', 'x.kubeling', check=False)
        assert 'kubeling-keys-' in kctl('get', '-n', 'kube-system', 'secrets')
        assert '2 volumes' in kctl('cluster', 'save', 'two.kubeling')
        with file.opened(km1.home / 'two.kubeling') as saved, saved.reading(saved.index.objects) as source:
            assert [key for key, _ in objects.read(source, saved.index.objects.room) if '/secrets/' in key] == []
        cluster.kctl(km2, 'cluster', 'down')
        assert 'cannot be read: node km2' in kctl('cluster', 'save', 'two.kubeling', check=False)
        kctl('cluster', 'down')

        kctl('cluster', 'up', '--data-dir=copy', '--from=two.kubeling', '--single-process')
        await_starts(2, '--kubeconfig=copy/kubeconfig')
        kctl('cluster', 'delete', '--yes', '--data-dir=copy')
