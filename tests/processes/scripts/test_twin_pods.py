"""Our pods beside the recorded answers of a real kubelet, and the way of the twin's images to a registry."""

import http.client
from contextlib import closing

import pytest

from tests.support.registry.docker_registry import address
from tests.support.registry.server import RegistryServer
from tests.twin.pods import images
from tests.twin.pods.answers import RECORDED, Answers
from tests.twin.pods.command import RECORDED_SEEDS
from tests.twin.pods.generator import generated
from tests.twin.pods.scenario import written
from tests.twin.pods.stage import Stage, our_cluster
from tests.twin.pods.verdicts import judge

__all__ = ['address']
pytestmark = pytest.mark.needs('linux', 'busybox')


@pytest.mark.timeout(390)
@pytest.mark.parametrize(
    ('pods', 'stride'),
    [pytest.param('namespaces', 1, marks=pytest.mark.needs('root')), ('tracing', 8), ('simulated', 2)],
)
def test_pods_differ_from_a_real_kubelets_only_in_known_ways(pods, stride):
    """`./scripts/twin pods` plays all scenarios. Their README says which are left out here, and why.

    To save time, the other kinds of pods play only a part of the rest, and none that waits.
    """
    answers = Answers.load(RECORDED)
    simulated = pods == 'simulated'
    tested = [s for s in (*written(), *map(generated, RECORDED_SEEDS)) if s.is_tested]
    steady = [s for s in tested if pods == 'namespaces' or not s.needs_calm]
    scenarios = [s for s in steady if s.simulated or not simulated][::stride]
    with RegistryServer(images.content()) as registry, our_cluster(pods, answers.release) as kubeconfig:
        ours = Stage(kubeconfig, registry.address, simulated=simulated).observe(scenarios)
    verdicts = [judge(pods, s.name, answers.runs(s), ours[s.name]) for s in scenarios]
    assert all(verdict.compared for verdict in verdicts)
    unknown = [
        difference
        for scenario, verdict in zip(scenarios, verdicts, strict=True)
        for difference in verdict.differences
        if not difference.known and not difference.can_come_from_load(scenario.depends)
    ]
    assert not unknown, '\n'.join(map(str, unknown))


@pytest.mark.needs('docker-registry')
def test_a_real_registry_serves_the_pushed_images(address):
    content = images.content()
    # One image and its index are enough. The log of many more requests would fill the fixture's pipe.
    content.manifests = {key: value for key, value in content.manifests.items() if key[0] == 'twin/foreign'}
    images.push(content, address)
    with closing(http.client.HTTPConnection(address)) as connection:
        for (repository, target), (media_type, manifest) in content.manifests.items():
            connection.request('GET', f'/v2/{repository}/manifests/{target}', headers={'Accept': media_type})
            assert connection.getresponse().read() == manifest
