"""Starts from a saved cluster that need no processes: the fixture, the options, and refusals."""

import base64
from datetime import timedelta
from ipaddress import IPv4Network

import pytest

from kcore.env import Env
from kcore.features.choice import RequestedChoice
from kubeling.cluster.archives.saved import file
from kubeling.cluster.archives.saved.start import Origin, machine_options
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.reports.progress import Progress
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.overrides import override
from kubeling.testing import Cluster, UsageError
from tests.support.kubeling.cluster.archives.saved.craft import EXAMPLE, Craft


@pytest.mark.kubeling(from_file=EXAMPLE)
async def test_the_fixture_starts_with_the_objects_and_the_release_of_the_file(cluster):
    (pod,) = await cluster.list('pods')
    assert (pod['spec']['nodeName'], pod['status']['phase']) == ('node-2', 'Running')
    assert (await cluster.get('site/home'))['spec'] == {'pages': 3}
    assert (await cluster.get('secret/password'))['data'] == {'password': base64.b64encode(b'example').decode()}
    assert (await cluster.get('secret/token'))['data']['token']
    assert (await cluster.get('endpoints/web'))['subsets'][0]['addresses'][0]['ip'] == pod['status']['podIP']
    assert (await cluster.get('node/node-1'))['status']['nodeInfo']['kubeletVersion'].startswith('v1.35.')
    with file.opened(EXAMPLE) as saved:
        assert timedelta(0) < cluster.clock.now() - saved.index.time < timedelta(minutes=1)
    await cluster.delete(f'pod/{pod["metadata"]["name"]}')
    await cluster.clock.advance('10m')
    assert [one['status']['phase'] for one in await cluster.list('pods')] == ['Running'], 'its claim is still usable'
    assert [event['message'] for event in await cluster.list('events') if event['type'] == 'Warning'] == []
    async with Cluster(from_file=EXAMPLE) as other:
        assert [one['metadata']['uid'] for one in await other.list('pods')] == [pod['metadata']['uid']]


def test_an_option_of_pytest_starts_the_fixture_from_a_file(request, monkeypatch):
    monkeypatch.setattr(request.config.option, 'kubeling_from', str(EXAMPLE))
    assert request.getfixturevalue('cluster').get('site/home')


def test_the_fixture_names_a_file_that_it_cannot_use(tmp_path):
    (cut := tmp_path / 'cut.kubeling').write_bytes(EXAMPLE.read_bytes()[:-1])
    bomb = Craft().write(tmp_path / 'bomb.kubeling', {'objects': 1 << 30})
    for path, words in ((tmp_path / 'missing', 'no such file'), (cut, 'is cut off'), (bomb, 'pass trust=True')):
        with pytest.raises(UsageError, match=words):
            Cluster(from_file=path)
    with pytest.raises(UsageError, match=r'cannot move down to 1\.34'):
        Cluster(from_file=EXAMPLE, kubernetes='1.34')


def options(path, data, *, trust=False, **given):
    with file.opened(path) as saved:
        return Origin(saved, trust, data).settings(override(**given), Progress(Env.real()))


def test_options_follow_the_file_unless_they_are_given(tmp_path):
    found = options(EXAMPLE, tmp_path, stores=3)
    assert found.by_name.items() >= {'nodes': 2, 'stores': 3, 'registry': True, 'machine_programs': 'refuse'}.items()
    assert 'published' not in found
    assert found.release == RequestedChoice('1.35', ('ImageVolume=false',), ())
    found = options(EXAMPLE, tmp_path, kubernetes_version='1.36', feature_gates=(), trust=True)
    assert found.release == RequestedChoice('1.36', (), ())


def test_only_a_trusted_file_switches_a_protection_off(tmp_path):
    (craft := Craft()).index['settings'] |= {'stand_in_files': 'machine', 'machine_programs': 'allow'}
    path = craft.write(tmp_path / 'x.kubeling')
    assert options(path, tmp_path, machine_programs='allow').values.stand_in_files == 'own'
    assert options(path, tmp_path, trust=True).values.stand_in_files == 'machine'


def test_the_files_that_protect_the_api_are_named_to_the_copies(tmp_path):
    layout = Layout(tmp_path).changed(override(admission_control_config_file='/levels.yaml'))
    assert machine_options(layout) == ['--admission-control-config-file /levels.yaml']


def test_a_private_cluster_keeps_its_ranges_unless_the_machine_has_such_a_network(tmp_path, monkeypatch):
    (craft := Craft()).index['settings']['pod_network'] = 'private'
    craft.index['ranges'] |= {'pods': '10.7.0.0/16', 'services': '10.8.0.0/16'}
    path = craft.write(tmp_path / 'x.kubeling')
    for taken, expected in (('10.9.0.0/16', '10.8.0.0/16'), ('10.8.1.0/24', None), ('10.7.1.0/24', None)):
        monkeypatch.setattr('kubeling.cluster.settings.reach.routes', lambda taken=taken: [IPv4Network(taken)])
        assert options(path, tmp_path).by_name.get('service_range') == expected


def test_many_nodes_need_consent_and_an_existing_cluster_is_kept(tmp_path):
    (craft := Craft()).index['settings']['nodes'] = 200
    with pytest.raises(ClusterError, match='it has 200 nodes'):
        options(path := craft.write(tmp_path / 'x.kubeling'), tmp_path)
    assert options(path, tmp_path, nodes=200).values.nodes == 200
    (tmp_path / 'cluster.json').touch()
    with pytest.raises(ClusterError, match='--from makes a new cluster'):
        options(EXAMPLE, tmp_path)
