"""What a node may use inside control groups, which are folders here."""

from types import SimpleNamespace

import psutil
import pytest

from knode.node import allowance
from knode.node.allowance import Allowance, Processes
from knode.node.config import NodeConfig
from knode.node.hierarchies import CONTROLLERS, Hierarchies
from knode.node.machine import describe_machine
from knode.pods.stats.collector import StatsCollector

GIB = 1 << 30
OWN = f'0:,{",".join(CONTROLLERS)}:/job/step'
LIMITED = {
    True: {
        'memory.max': GIB, 'memory.current': 700, 'memory.stat': 'anon 1\ninactive_file 150\nactive_file 50',
        'cpu.max': '150000 100000', 'cpu.stat': 'usage_usec 5',
    },
    False: {
        'memory.limit_in_bytes': GIB, 'memory.usage_in_bytes': 700, 'memory.stat': 'total_active_file 200',
        'cpu.cfs_quota_us': 150_000, 'cpu.cfs_period_us': 100_000, 'cpuacct.usage': 5000,
    },
}  # fmt: skip
UNLIMITED = {
    'memory.max': 'max', 'memory.limit_in_bytes': 9223372036854771712, 'pids.max': 'max',
    'cpu.max': 'max 100000', 'cpu.cfs_quota_us': -1, 'cpu.cfs_period_us': 100_000,
}  # fmt: skip

pytestmark = pytest.mark.needs('linux')
both_versions = pytest.mark.parametrize('unified', [True, False], ids=['version 2', 'version 1'])


@pytest.fixture(autouse=True)
def machine(monkeypatch):
    """It has four processors and 8 GiB."""
    memory = SimpleNamespace(total=8 * GIB, available=6 * GIB)
    monkeypatch.setattr(psutil, 'virtual_memory', lambda: memory)
    monkeypatch.setattr('os.sched_getaffinity', lambda _: {0, 1, 2, 3})
    return memory


@pytest.fixture
def inside(tmp_path):
    def make(job, step=UNLIMITED, *, unified=True):
        for group, files in (('job', job), ('job/step', step)):
            (tmp_path / group).mkdir()
            for name, value in files.items():
                (tmp_path / group / name).write_text(f'{value}\n')
        return Allowance(Hierarchies(unified, dict.fromkeys(CONTROLLERS, tmp_path)), OWN)

    return make


@both_versions
def test_the_limits_and_the_usage_are_those_of_the_group_around_the_agent(inside, unified):
    allowed = inside(LIMITED[unified], unified=unified)
    assert (allowed.memory_bytes, allowed.used_bytes()) == (GIB, 500)
    assert (allowed.cpu_milli, allowed.used_cpu_ns()) == (1500, 5000)


@both_versions
@pytest.mark.parametrize('more', [{}, {'memory.max': 9 * GIB, 'cpu.max': '500000 100000'}])
def test_without_a_lower_limit_they_are_those_of_the_machine(inside, unified, more):
    allowed = inside(UNLIMITED | more, unified=unified)
    assert (allowed.memory_bytes, allowed.used_bytes(), allowed.cpu_milli) == (8 * GIB, 2 * GIB, 4000)


def test_in_version_1_the_limit_of_a_group_that_a_container_cannot_see_counts(inside):
    visible = UNLIMITED | {'memory.stat': f'cache 1\nhierarchical_memory_limit {4 * GIB}'}
    assert inside(visible, visible, unified=False).memory_bytes == 4 * GIB


@pytest.mark.parametrize(('inner', 'found'), [(2 * GIB, (GIB, 500)), (GIB, (GIB, 500)), (GIB // 2, (GIB // 2, 9))])
def test_the_lowest_limit_counts_and_of_equal_ones_the_outer(inside, inner, found):
    allowed = inside(LIMITED[True], {'memory.max': inner, 'memory.current': 9, 'memory.stat': ''})
    assert (allowed.memory_bytes, allowed.used_bytes()) == found


def test_a_group_has_no_more_memory_left_than_its_machine(inside, machine):
    allowed = inside(LIMITED[True])
    machine.available = 100
    assert allowed.memory_bytes - allowed.used_bytes() == 100


def test_only_the_processors_of_the_affinity_count(inside, monkeypatch):
    monkeypatch.setattr('os.sched_getaffinity', lambda _: {1})
    times = [SimpleNamespace(user=1.0), SimpleNamespace(user=2.0, system=0.5, idle=9.0)]
    monkeypatch.setattr(psutil, 'cpu_times', lambda percpu: times)
    allowed = inside(UNLIMITED)
    assert (allowed.cpu_milli, allowed.used_cpu_ns()) == (1000, 2_500_000_000)


def test_the_processes_count_against_the_limit_that_is_nearest(inside):
    allowed = inside({'pids.max': 100, 'pids.current': 95}, {'pids.max': 50, 'pids.current': 10})
    assert allowed.processes() == Processes(most=100, now=95)


async def test_a_node_offers_its_allowance_and_measures_its_pressure_by_it(inside, env, tmp_path, monkeypatch):
    allowed = inside(LIMITED[True])
    monkeypatch.setattr(allowance, 'of_node', lambda _: allowed)
    config = NodeConfig(name='n', kubeconfig='/dev/null', data_dir=tmp_path)
    described = describe_machine(config, env)
    assert (described.cpu, described.memory) == ('1500m', '1048576Ki')
    collector = StatsCollector(config, env, list)
    await collector.sample()
    assert (collector.capacity_bytes, collector.available_bytes) == (GIB, GIB - 500)


def test_a_node_whose_pods_have_a_group_elsewhere_ignores_the_limits_of_its_agent(inside, tmp_path, monkeypatch):
    inside(LIMITED[True])
    found = Hierarchies(True, dict.fromkeys(CONTROLLERS, tmp_path)), OWN
    monkeypatch.setattr('knode.node.hierarchies.of_this_process', lambda _: found)
    read = allowance.of_node.__wrapped__
    assert [read(root).memory_bytes for root in ('', '/pods', '/job/pods')] == [GIB, 8 * GIB, GIB]


@pytest.mark.parametrize('given', [{}, {'cpu': '7'}, {'memory': '3Gi'}, {'ephemeral_storage': '5Gi'}], ids=str)
def test_a_capacity_in_the_settings_replaces_only_that_measured_one(inside, env, tmp_path, monkeypatch, given):
    allowed = inside(LIMITED[True])
    monkeypatch.setattr(allowance, 'of_node', lambda _: allowed)
    monkeypatch.setattr(psutil, 'disk_usage', lambda _: SimpleNamespace(total=2048))
    described = describe_machine(NodeConfig(name='n', kubeconfig='/dev/null', data_dir=tmp_path, **given), env)
    offered = {'cpu': described.cpu, 'memory': described.memory, 'ephemeral_storage': described.storage}
    assert offered == {'cpu': '1500m', 'memory': '1048576Ki', 'ephemeral_storage': '2Ki'} | given


def test_a_group_of_version_1_without_cpu_accounting_is_charged_with_the_processors_time(inside, monkeypatch):
    monkeypatch.setattr(psutil, 'cpu_times', lambda percpu: [SimpleNamespace(user=1.0)] * 4)
    allowed = inside({'cpu.cfs_quota_us': 150_000, 'cpu.cfs_period_us': 100_000}, unified=False)
    assert (allowed.cpu_milli, allowed.used_cpu_ns()) == (1500, 4_000_000_000)


@pytest.mark.parametrize(('counted', 'milli'), [(6, 6000), (None, 1000)])
def test_a_mac_offers_all_its_processors_and_at_least_one(monkeypatch, counted, milli):
    monkeypatch.setattr(allowance, 'sys', SimpleNamespace(platform='darwin'))
    monkeypatch.setattr('os.cpu_count', lambda: counted)
    assert Allowance(Hierarchies(False), '').cpu_milli == milli


def test_all_processors_count_if_the_affinity_has_as_many_whatever_their_numbers(inside, monkeypatch):
    monkeypatch.setattr('os.sched_getaffinity', lambda _: {4, 5})
    monkeypatch.setattr(psutil, 'cpu_times', lambda percpu: [SimpleNamespace(user=1.0)] * 2)
    assert inside(UNLIMITED).used_cpu_ns() == 2_000_000_000
