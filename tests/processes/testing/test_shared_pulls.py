"""Test clusters share what they have pulled, so a suite costs a registry one pull."""

import shlex
import subprocess

import pytest

from kubeling.testing import Cluster, local_cluster
from tests.lab.localcluster import KCTL, OFFLINE
from tests.support.registry.fixture import LocalRegistry

pytestmark = pytest.mark.needs('userns')

RUN = ('--restart=Never', '--', 'true')
DONE = ('wait', 'pod/one', '--for=jsonpath={.status.phase}=Succeeded', '--timeout=90s')


@pytest.fixture
def own_registry(monkeypatch, tmp_path):
    """A registry on loopback. It is the only one that these clusters ask, since each image's name has its address."""
    monkeypatch.setenv('XDG_CACHE_HOME', str(tmp_path))
    for name, value in {**OFFLINE, 'KUBELING_IMAGE_SOURCES': 'registry'}.items():
        monkeypatch.setenv(name, value)
    with LocalRegistry() as served:
        yield served


def run_in_a_cluster(image):
    with Cluster(pods='process', nodes=1) as cluster:
        cluster.kubectl('run', 'one', f'--image={image}', *RUN)
        cluster.eventually('pod/one', 'Succeeded', within='90s')


def test_a_second_cluster_with_real_pods_downloads_nothing(own_registry):
    run_in_a_cluster(own_registry.image('busybox'))
    assert own_registry.sent
    own_registry.sent.clear()
    run_in_a_cluster(own_registry.image('busybox'))
    assert own_registry.sent == []


def test_a_run_uses_the_pull_of_a_local_cluster(own_registry):
    run = ('run', 'one', f'--image={own_registry.image("busybox")}', *RUN)
    with local_cluster() as cluster:
        cluster.kctl(*run)
        cluster.kctl(*DONE)
    assert own_registry.sent
    own_registry.sent.clear()
    script = ' && '.join(shlex.join((*KCTL, *words)) for words in (run, DONE))
    subprocess.run([*KCTL, 'cluster', 'run', '--nodes=1', '--', 'sh', '-c', script], check=True)
    assert own_registry.sent == []
