"""The resource usage that a node measures, and how it shows it to metrics-server and to Prometheus."""

import os
from dataclasses import replace
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from knode.node.allowance import Allowance, Processes
from knode.node.hierarchies import Hierarchies
from knode.node.linux.userns import UserIdMode
from knode.pods.stats import network
from knode.pods.stats.collector import StatsCollector
from knode.pods.stats.disks import DiskUsageCache, Found, PodSpace, Space
from knode.pods.stats.exposition import AgentMetrics, CadvisorMetrics, NodeCounts, ResourceMetrics, SpaceMetrics
from knode.pods.stats.model import NS, ContainerUse, Meter, PodUse, Snapshot, UsageReading, Use
from knode.pods.stats.summary import summary, with_disks
from knode.runtime.driver import Capabilities, Stats
from tests.support.knode.fixtures import NOW

AT = datetime.fromtimestamp(NOW, UTC)
USE = Use(AT, 3 * NS, 100, 2, NS // 2, 10.0)
POD = PodUse('shop', 'p', 'u1', 'T', [ContainerUse('id', 'c', 'app:1', 5 * NS, USE)], USE, network_pid=7)
SNAPSHOT = Snapshot(
    Use(AT, 9 * NS, 700, 30), USE, [POD, replace(POD, name='new', uid='u2', containers=[], network_pid=0)]
)
DISK = Space(600, 1000, 400, 60, 100, 40)
VOLUMES = {'scratch': DISK.part(4, 1), 'token': DISK.part(8, 1)}
PARTS = PodSpace(
    {'c': DISK.part(1, 1)}, {'c': DISK.part(2, 1)}, VOLUMES, frozenset(['scratch']), {'data': ('pvc', DISK)}
)
FOUND = Found(AT, DISK, '/dev/sda', {'u1': PARTS})
HEAD = 'head\nhead\n'
COUNTERS = '1 2 3 4 0 0 0 0 5 6 7 8 0 0 0 0'


@pytest.fixture
def proc(monkeypatch):
    """The files of /proc that describe the machine and the pod with the process 7."""
    files = {
        '/proc/net/dev': f'{HEAD} lo: {COUNTERS}\n eth1: {COUNTERS}\n eth2: {COUNTERS}\n',
        '/proc/net/route': 'head\neth1 0000000A\neth2 00000000\n',
        '/proc/7/net/dev': f'{HEAD} tunl0: {COUNTERS}\n eth0: {COUNTERS}\n',
        '/proc/sys/kernel/pid_max': '4096\n',
        '/proc/loadavg': '0.1 0.1 0.1 2/345 678\n',
    }

    def read_file(path):
        if path not in files:
            raise FileNotFoundError(path)
        return files[path].encode()

    monkeypatch.setattr('knode.node.linux.host.read_file', read_file)
    return files


def samples(collector, *labels):
    """The values of the metrics, each by its name and the values of those of these labels that it has."""
    found = (sample for family in collector.collect() for sample in family.samples)
    return {' '.join([s.name, *filter(None, map(s.labels.get, labels))]): s.value for s in found}


def test_a_rate_needs_a_second_between_readings_and_the_total_never_decreases():
    meter = Meter()
    uses = [meter.add(UsageReading(AT, at_s, cpu * NS, 0)) for at_s, cpu in ((0, 5), (0.5, 6), (1, 7), (3, 1), (5, 2))]
    assert [(use.cpu_ns // NS, use.nano_cores) for use in uses] == [
        (5, None),
        (6, None),
        (7, 2 * NS),
        (7, 0),
        (8, NS // 2),
    ]


@pytest.mark.parametrize(('budget', 'node_bytes'), [({}, 700), ({'cpu': '1'}, 110), ({'memory': '1000'}, 110)])
async def test_a_pod_keeps_the_time_of_its_ended_containers_and_a_node_with_a_budget_counts_only_its_own(
    env, make_state, make_record, budget, node_bytes
):
    now = SimpleNamespace(
        s=0.0, records=[make_record(ran=4.0)], stats={'c0': Stats(4 * NS, 100, 1), 'gone': Stats(1, 1, 1)}
    )
    clock = SimpleNamespace(monotonic=lambda: now.s, wall=lambda: datetime.fromtimestamp(NOW + now.s, UTC))
    state = make_state(observe=lambda handle: now.records, stats=lambda handle: now.stats)
    unopened = make_state()
    unopened.checkpoint = replace(unopened.checkpoint, handle=None)
    config = SimpleNamespace(**{'stats_period_s': 5.0, 'cgroup_root': '', 'cpu': '', 'memory': ''} | budget)

    def host(_):
        return UsageReading(clock.wall(), now.s, 0, 700), UsageReading(clock.wall(), now.s, 0, 10)

    collector = StatsCollector(config, replace(env, clock=clock), lambda: [state, unopened], host)
    assert collector.available_bytes == collector.capacity_bytes
    first = await collector.sample()
    [pod] = first.pods
    assert (pod.start_time, pod.network_pid, pod.use.nano_cores) == ('2026-01-02T00:00:00Z', 0, None)
    assert (first.node.memory_bytes, collector.capacity_bytes - collector.available_bytes) == (node_bytes, node_bytes)
    assert (collector.capacity_bytes == 1000) == ('memory' in budget)

    # Only a container that the agent has seen starting has a rate at its first reading.
    now.s = 5.0
    now.records = [make_record(ended=0), make_record(attempt=1, ran=-3.0), make_record('old', ran=60.0)]
    now.stats = {'c0': Stats(0, 0, 0), 'c1': Stats(NS, 50, 1), 'old0': Stats(2 * NS, 20, 1)}
    state.checkpoint = replace(state.checkpoint, handle=replace(state.handle, own_network=True))
    [pod] = (await collector.sample()).pods
    assert [(c.id, c.use.nano_cores) for c in pod.containers] == [('c1', NS // 2), ('old0', None)]
    assert (pod.use.cpu_ns, pod.use.memory_bytes, pod.use.window_s, pod.network_pid) == (
        7 * NS,
        70,
        2.0,
        state.handle.pid,
    )


async def test_a_running_container_gets_a_rate_and_a_traced_pod_has_no_network_of_its_own(env, make_state, make_record):
    clock = SimpleNamespace(monotonic=lambda: 0, wall=lambda: AT)
    can = Capabilities(ids=UserIdMode.TRACED)
    state = make_state(
        None, make_record(ran=60.0), can=can, stats=lambda _: {'c0': Stats(clock.monotonic() * NS, 0, 1)}
    )
    state.checkpoint = replace(state.checkpoint, handle=replace(state.handle, own_network=True))
    collector = StatsCollector(
        SimpleNamespace(stats_period_s=5.0, cgroup_root='', cpu='', memory=''),
        replace(env, clock=clock),
        lambda: [state],
    )
    await collector.sample()
    clock.monotonic = lambda: 5
    [pod] = (await collector.sample()).pods
    assert (pod.use.nano_cores, pod.network_pid) == (NS, 0)


async def test_disks_are_measured_once_a_minute_for_the_volumes_that_the_node_holds(
    env, tmp_path, make_pod, make_state
):
    claim = {'persistentVolumeClaim': {'claimName': 'pvc'}}
    kinds = {'scratch': {'emptyDir': {}}, 'host': {'hostPath': {}}, 'data': claim, 'raw': claim, 'unmounted': claim}
    container = {'name': 'c', 'volumeDevices': [{'name': 'raw'}]}
    pod = make_pod(containers=[container], volumes=[{'name': name, **kind} for name, kind in kinds.items()])
    state = make_state(pod, alive=lambda handle: False)
    for path in ('containers/c', 'logs/c', *(f'volumes/{name}' for name in kinds if name != 'unmounted')):
        (state.paths.root / path).mkdir(parents=True)
    (state.paths.volumes / 'scratch/file').write_bytes(os.urandom(1 << 16))
    clock = SimpleNamespace(monotonic=lambda: 0.0, wall=lambda: AT)
    disks = DiskUsageCache(replace(env, clock=clock), tmp_path, lambda: [state])
    found = await disks.look()
    parts = found.pods['u1']
    assert ([*parts.volumes], parts.on_disk, [*parts.claims]) == (['scratch'], {'scratch'}, ['data'])
    assert parts.volumes['scratch'].used >= 1 << 16 > parts.rootfs['c'].used
    assert (parts.claims['data'][0], parts.claims['data'][1].capacity) == ('pvc', found.node.capacity)
    for seconds, is_kept in ((59.0, True), (60.0, False)):
        clock.monotonic = lambda seconds=seconds: seconds
        assert (await disks.look() is found) == is_kept


def test_the_summary_has_the_kubelets_fields(proc):
    processes = Allowance(Hierarchies(False), '').processes()
    document = with_disks(summary(SNAPSHOT, 'n1', 1000), FOUND, processes, SNAPSHOT.pods)
    node = document['node']
    pod, new = document['pods']
    time = {'time': '2027-01-15T08:00:00Z'}
    assert node['cpu'] == time | {'usageCoreNanoSeconds': 9 * NS}
    assert pod['cpu'] == time | {'usageCoreNanoSeconds': 3 * NS, 'usageNanoCores': NS // 2, 'windowSeconds': 10.0}
    assert (node['memory']['workingSetBytes'], node['memory']['availableBytes']) == (700, 300)
    assert (node['fs']['availableBytes'], node['rlimit']) == (600, time | {'maxpid': 4096, 'curproc': 345})
    assert [interface['name'] for interface in node['network']['interfaces']] == ['eth2', 'eth1']
    eth0 = {'name': 'eth0', 'rxBytes': 1, 'rxErrors': 3, 'txBytes': 5, 'txErrors': 7}
    assert pod['network'] == time | eth0 | {'interfaces': [eth0]}
    [container] = pod['containers']
    assert (container['rootfs']['usedBytes'], container['logs']['usedBytes']) == (1, 2)
    assert [(v['name'], v.get('pvcRef')) for v in pod['volume']] == [
        ('data', {'name': 'pvc', 'namespace': 'shop'}),
        ('scratch', None),
        ('token', None),
    ]
    assert pod['ephemeral-storage']['usedBytes'] == 1 + 2 + 4
    assert not {'volume', 'network'} & new.keys()
    assert node['startTime'] == node['systemContainers'][0]['startTime'] > '1970'


def test_a_container_that_has_started_since_the_disks_were_measured_has_no_disk_figures(proc):
    found = replace(FOUND, pods={})
    [container] = with_disks(summary(SNAPSHOT, 'n1', 1000), found, Processes(100, 3))['pods'][0]['containers']
    assert container.keys() == {'name', 'startTime', 'cpu', 'memory'}
    assert 'container_fs_usage_bytes c' not in samples(
        CadvisorMetrics(lambda: SNAPSHOT, 2, 9, disks=lambda: found), 'container'
    )


def test_resource_metrics_carry_the_time_of_their_sample():
    metrics = ResourceMetrics(lambda: SNAPSHOT)
    assert samples(metrics, 'namespace', 'pod', 'container') == {
        'resource_scrape_error': 0,
        'node_cpu_usage_seconds_total': 9,
        'node_memory_working_set_bytes': 700,
        'container_cpu_usage_seconds_total shop p c': 3,
        'container_memory_working_set_bytes shop p c': 100,
        'container_start_time_seconds shop p c': 5,
        **{f'pod_cpu_usage_seconds_total shop {name}': 3 for name in ('p', 'new')},
        **{f'pod_memory_working_set_bytes shop {name}': 100 for name in ('p', 'new')},
    }
    usage = (family for family in metrics.collect() if 'cpu' in family.name or 'memory' in family.name)
    assert {sample.timestamp for family in usage for sample in family.samples} == {NOW}


def test_cadvisor_metrics_are_named_by_the_path_of_a_control_group(proc):
    metrics = CadvisorMetrics(lambda: SNAPSHOT, 2, 1000, disks=lambda: FOUND)
    found = samples(metrics, 'id', 'interface', 'device')
    expected = {
        'container_scrape_error': 0,
        'machine_cpu_cores': 2,
        'container_cpu_usage_seconds_total /': 9,
        'container_memory_rss /kubepods/podu1/id': 100,
        'container_processes /kubepods/podu1': 2,
        'container_start_time_seconds /kubepods/podu1': 5,
        'container_start_time_seconds /kubepods/podu2': None,
        'container_network_receive_packets_dropped_total / eth1': 4,
        'container_network_transmit_bytes_total /kubepods/podu1 eth0': 5,
        'container_fs_usage_bytes / /dev/sda': 400,
        'container_fs_usage_bytes /kubepods/podu1/id /dev/sda': 1,
    }
    assert {key: found.get(key) for key in expected} == expected
    assert {s.timestamp for family in metrics.collect() for s in family.samples if s.labels} == {NOW}


def test_space_metrics_show_claims_and_logs():
    found = samples(SpaceMetrics(lambda: SNAPSHOT, lambda: FOUND), 'persistentvolumeclaim', 'container')
    assert found.pop('kubelet_container_log_filesystem_used_bytes c') == 2
    expected = {
        'capacity_bytes': 1000,
        'available_bytes': 600,
        'used_bytes': 400,
        'inodes': 100,
        'inodes_free': 60,
        'inodes_used': 40,
    }
    assert found == {f'kubelet_volume_stats_{name} pvc': value for name, value in expected.items()}


def test_before_the_first_measurement_a_scrape_says_so_or_leaves_the_figures_out(proc):
    assert samples(ResourceMetrics(lambda: None)) == {'resource_scrape_error': 1}
    assert samples(CadvisorMetrics(lambda: None, 2, 9))['container_scrape_error'] == 1
    assert 'container_fs_usage_bytes' not in samples(CadvisorMetrics(lambda: SNAPSHOT, 2, 9))
    assert (
        samples(SpaceMetrics(lambda: None, lambda: FOUND))
        == samples(SpaceMetrics(lambda: SNAPSHOT, lambda: None))
        == {}
    )


def test_an_ended_pod_is_desired_but_not_active_and_an_orphan_is_neither():
    working = {
        ('sync', 'desired', ''): 1,
        ('terminated', 'desired', ''): 2,
        ('sync', 'orphan', ''): 4,
        ('sync', 'desired', 'true'): 8,
    }
    found = samples(AgentMetrics('n1', lambda: NodeCounts(1, 2, 3, 4, working)), 'static')
    names = ('desired_pods', 'active_pods', 'desired_pods true', 'mirror_pods')
    assert [found[f'kubelet_{name}'] for name in names] == [3, 1, 8, 8]


def test_the_sockets_of_a_network_are_read_from_the_kernels_tables(proc):
    proc['/proc/7/net/tcp'] = 'head\n0: 0100007F:0050 00000000:0000 0A\n1: 0200007F:9000 0100007F:0050 06\n'
    assert network.listening_sockets(7) == [('127.0.0.1', 80)]
    proc['/proc/self/net/tcp'] = proc['/proc/7/net/tcp']
    proc['/proc/self/net/tcp6'] = f'head\n0: {"0" * 16}FFFF00000300007F:0050 0:0 0A\n'
    assert network.addresses_with_sockets() == {'127.0.0.1', '127.0.0.2', '127.0.0.3'}
    assert network.of_pod(8) == []
