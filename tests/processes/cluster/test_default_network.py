"""A new cluster has private addresses wherever the machine allows them."""

import re

import pytest

from tests.support.containers.refusals import AS_UBUNTU, WITHOUT_NAMESPACES, WITHOUT_PTRACE

SMALL = ('--stores=1', '--nodes=1')


def range_of(cluster):
    return cluster.get('service', 'kubernetes')['spec']['clusterIP'].split('.')[0]


@pytest.mark.needs('userns')
@pytest.mark.parametrize('prefix', [(), AS_UBUNTU, WITHOUT_NAMESPACES], ids=['namespaces', 'ubuntu', 'docker'])
def test_the_url_that_up_prints_leads_to_the_example(new_cluster, prefix):
    cluster = new_cluster()
    cluster.prefix = prefix
    [url] = re.findall(r'curl (http\S+)', cluster.up(*SMALL, '--example=hello').stderr)
    assert re.fullmatch(r'Hello from hello-\S+ at 10\.244\.0\.\d+\n', cluster.run('curl', '-sS', url).stdout)


@pytest.mark.needs('userns')
def test_a_machine_without_any_sandbox_gets_loopback_addresses_and_the_reason(new_cluster):
    cluster = new_cluster()
    cluster.prefix = (*WITHOUT_NAMESPACES, *WITHOUT_PTRACE)
    assert re.search('Pods have loopback addresses.*: the kernel gives this user no', cluster.up(*SMALL).stderr)
    assert range_of(cluster) == '127'


def test_the_variable_decides_only_for_a_new_cluster(new_cluster):
    cluster = new_cluster()
    cluster.settings['KUBELING_POD_NETWORK'] = 'bridge'
    assert 'KUBELING_POD_NETWORK must be private or loopback' in cluster.up(*SMALL, check=False).stderr
    cluster.settings['KUBELING_POD_NETWORK'] = 'loopback'
    cluster.up(*SMALL)
    assert range_of(cluster) == '127'
    cluster.down()
    cluster.settings['KUBELING_POD_NETWORK'] = 'private'
    cluster.up()
    assert range_of(cluster) == '127'


@pytest.mark.parametrize(('pods', 'first'), [('process', '10'), ('simulated', '238')])
def test_a_run_has_them_only_with_real_pods(new_cluster, pods, first):
    ask = 'kctl', 'get', 'service', 'kubernetes', '-o', 'jsonpath={.spec.clusterIP}'
    assert new_cluster().kctl('cluster', 'run', f'--pods={pods}', '--', *ask).stdout.split('.')[0] == first
