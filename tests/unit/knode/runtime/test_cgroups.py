"""The files of control groups: what is written for a limit, and what is read."""

import dataclasses
from pathlib import Path
from unittest.mock import Mock

import pytest

from knode.node.hierarchies import Hierarchies, lineages, mounted, of_this_process
from knode.runtime import capabilities, cgroups
from knode.runtime.cgroups import Cgroups, delegated, files
from knode.runtime.driver import ContainerRecord, Handle, Limits
from knode.runtime.facts import AttemptFacts
from knode.runtime.limiter import Limiter
from knode.runtime.shim.oom import had_oom_kill

HALF = Limits(cpu_milli=500, cpu_request_milli=250, memory_bytes=1 << 26, pod_pids=20)


def test_limits_are_written_to_the_files_of_cgroup_version_1():
    assert files(HALF, unified=False) == {
        'cpu': {'cpu.shares': '256', 'cpu.cfs_period_us': '100000', 'cpu.cfs_quota_us': '50000'},
        'memory': {'memory.limit_in_bytes': '67108864'},
        'pids': {'pids.max': 'max'},
    }
    assert files(Limits(), unified=False)['cpu']['cpu.cfs_quota_us'] == '-1'
    assert files(Limits(), unified=False)['cpu']['cpu.shares'] == '2'


def test_limits_are_written_to_the_files_of_cgroup_version_2():
    assert files(HALF, unified=True) == {
        'cpu': {'cpu.weight': '10', 'cpu.max': '50000 100000'},
        'memory': {'memory.max': '67108864', 'memory.oom.group': '1'},
        'pids': {'pids.max': 'max'},
    }
    assert files(Limits(), unified=True)['cpu']['cpu.max'] == 'max 100000'


V1 = '32 31 0:29 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu,cpuacct\n33 31 0:30 / /m rw - cgroup cgroup rw,memory\n'
V2 = '41 31 0:38 / /sys/fs/cgroup rw,relatime shared:4 - cgroup2 cgroup2 rw\n'


def test_hierarchies_are_found_where_they_are_mounted():
    one = mounted(V1 + V2, '/kubeling')
    two = mounted(V2, 'kubeling/a')
    assert not one.unified
    assert one.roots['cpuacct'] == Path('/sys/fs/cgroup/cpu/kubeling')
    assert one.roots['memory'] == Path('/m/kubeling')
    assert two.unified
    assert two.roots == dict.fromkeys(('cpu', 'memory', 'pids'), Path('/sys/fs/cgroup/kubeling/a'))


@pytest.fixture
def unified(env, tmp_path, monkeypatch) -> Cgroups:
    """A fake cgroup v2 hierarchy on an ordinary file system, with the group of one container."""
    monkeypatch.setattr(cgroups, '_write', lambda path, text: path.write_text(text))
    group = tmp_path / 'k/podu1/c1'
    group.mkdir(parents=True)
    (group / 'cpu.max').touch()
    return Cgroups(env, Hierarchies(True, dict.fromkeys(('cpu', 'memory', 'pids'), tmp_path / 'k')))


@pytest.mark.parametrize(
    ('is_unified', 'file', 'nice', 'weight'),
    [
        (False, 'cpu.shares', 0, '1024'),
        (False, 'cpu.shares', 19, '15'),
        (True, 'cpu.weight', 0, '100'),
        (True, 'cpu.weight', 10, '11'),
        (True, 'cpu.weight', 19, '1'),
        (True, 'cpu.weight', -20, '8674'),
    ],
)
def test_the_group_above_the_pods_has_the_weight_of_the_agents_nice_value(
    env, tmp_path, monkeypatch, *, is_unified, file, nice, weight
):
    monkeypatch.setattr(cgroups, '_write', lambda path, text: path.write_text(text))
    monkeypatch.setattr(cgroups, 'automatic', lambda env, data: Hierarchies(is_unified, {'cpu': tmp_path / 'k'}))
    monkeypatch.setattr(cgroups.delegation, 'applies', lambda: False)
    monkeypatch.setattr(cgroups.os, 'nice', lambda step: nice)
    Cgroups.of_agent(env, tmp_path)
    assert (tmp_path / 'k' / file).read_text() == weight


def test_a_container_gets_a_cgroup_below_that_of_its_pod(unified, tmp_path):
    assert unified.controllers == ('cpu', 'memory', 'pids')
    assert unified.make('u1', 'c1', HALF) == [f'{tmp_path}/k/podu1/c1/cgroup.procs']
    assert (tmp_path / 'k/podu1/pids.max').read_text() == '20'
    assert (tmp_path / 'k/podu1/c1/cpu.max').read_text() == '50000 100000'
    assert (tmp_path / 'k/podu1/cgroup.subtree_control').read_text() == '+cpu +memory +pids'
    unified.limit([f'{tmp_path}/k/podu1/c1/cgroup.procs'], dataclasses.replace(HALF, cpu_milli=250))
    assert (tmp_path / 'k/podu1/c1/cpu.max').read_text() == '25000 100000', 'the same group, resized'


@pytest.mark.parametrize(
    ('is_unified', 'expected'),
    [
        (True, {'cpu.weight': '20', 'cpu.max': '70000 100000', 'memory.max': '8192'}),
        (False, {'cpu.shares': '512', 'cpu.cfs_quota_us': '70000', 'memory.limit_in_bytes': '8192'}),
    ],
)
def test_a_pods_cgroup_gets_its_totals_and_keeps_them_when_the_agent_restarts(
    env, tmp_path, monkeypatch, is_unified, expected
):
    monkeypatch.setattr(cgroups, '_write', lambda path, text: path.write_text(text))
    pod = tmp_path / 'podu1'
    for group in (pod, pod / 'resized', pod / 'other'):
        group.mkdir()
        for name in expected:
            (group / name).write_text('-1')
    groups = Cgroups(env, Hierarchies(is_unified, dict.fromkeys(('cpu', 'memory'), tmp_path)))
    limiter = Limiter(groups)
    handle = Handle('process', 'u1', str(tmp_path), 1, 1)
    records = []
    for name, limits in (
        ('other', Limits(pod_cpu_milli=600, pod_memory_bytes=4096, pod_cpu_request_milli=250)),
        ('resized', Limits(pod_cpu_milli=700, pod_memory_bytes=8192, pod_cpu_request_milli=500)),
    ):
        facts = AttemptFacts(cgroups=groups.make('u1', name, Limits()), limits=(0,))
        record = ContainerRecord(name, name, 0, started_ns=1, facts=facts)
        changes = limiter.resize(handle, record, limits)
        records.insert(0, dataclasses.replace(record, facts=dataclasses.replace(facts, **changes)))
    assert {name: (pod / name).read_text() for name in expected} == expected
    limiter.restore(handle, records)
    assert {name: (pod / name).read_text() for name in expected} == expected


def test_a_container_gets_its_cgroup_although_its_pods_limit_is_refused(unified, tmp_path):
    (tmp_path / 'k/podu1/memory.max').mkdir()
    assert unified.make('u1', 'c1', dataclasses.replace(HALF, pod_memory_bytes=4096))
    assert (tmp_path / 'k/podu1/c1/cpu.max').read_text() == '50000 100000'


def test_cgroup_counters_and_oom_kills_are_read(unified, tmp_path):
    entries = unified.make('u1', 'c1', HALF)
    group = tmp_path / 'k/podu1/c1'
    for name, text in {
        'cpu.stat': 'usage_usec 7\nuser_usec 5\n',
        'memory.current': '5000\n',
        'pids.current': '3\n',
        'memory.stat': 'anon 3000\ninactive_file 1000\n',
        'memory.events': 'low 0\noom 1\noom_kill 0\n',
    }.items():
        (group / name).write_text(text)
    found = unified.stats(entries)
    assert (found.cpu_ns, found.rss_bytes, found.processes) == (7000, 4000, 3)
    assert not had_oom_kill(entries)
    (group / 'memory.events').write_text('oom 1\noom_kill 2\n')
    assert had_oom_kill(entries)
    assert unified.stats([f'{tmp_path}/k/podu1/other/cgroup.procs']) is None


def test_a_cgroup_that_cannot_be_written_is_skipped(env, tmp_path):
    (tmp_path / 'file').write_text('')
    groups = Cgroups(env, Hierarchies(False, {'pids': tmp_path / 'file' / 'k'}))
    assert groups.make('u1', 'c1', HALF) == []
    assert not groups.controllers


@pytest.mark.parametrize(
    ('own', 'systemd', 'parent'),
    [
        ('app.slice/terminal.scope', True, None),
        ('app.slice/kubeling-1.scope/kubeling-agent', True, 'app.slice/kubeling-1.scope'),
        ('given/shell', False, 'given'),
    ],
)
def test_groups_are_made_only_in_what_is_delegated(tmp_path, own, systemd, parent):
    group = tmp_path / own
    group.mkdir(parents=True)
    for each in (group, group.parent):
        (each / 'cgroup.type').touch()
        (each / 'cgroup.procs').write_text('7\n' if each == group else '')
    found = delegated(Hierarchies(True, {'memory': tmp_path}), f'0::/{own}\n', 'k', systemd=systemd)
    assert found.roots == ({'memory': tmp_path / parent / 'k'} if parent else {})


@pytest.mark.parametrize(
    ('controllers', 'text'),
    [
        ('cpu cpuacct memory pids', 'memory, cpu, pids: enforced by control groups'),
        ('memory pids', 'memory, pids: enforced by control groups; cpu: not enforced'),
        ('cpu pids', 'memory: watched by the agent; cpu, pids: enforced by control groups'),
        ('', 'memory: watched by the agent; cpu, pids: not enforced'),
    ],
)
def test_the_capability_table_reports_each_controller(controllers, text):
    assert capabilities.limits(controllers.split()) == text


def test_a_machine_without_control_groups_has_no_hierarchy():
    assert mounted('22 1 8:1 / / rw - ext4 /dev/sda1 rw\n', '') == Hierarchies(False)


@pytest.mark.parametrize(('top', 'roots'), [({'cgroup.procs': '1\n'}, ['k']), ({}, [])], ids=['root', 'no group'])
def test_the_machines_root_group_hands_controllers_down_although_it_has_processes(tmp_path, top, roots):
    (tmp_path / 'shell').mkdir()
    for name, text in ({'shell/cgroup.type': '', 'shell/cgroup.procs': '7\n'} | top).items():
        (tmp_path / name).write_text(text)
    found = delegated(Hierarchies(True, {'memory': tmp_path}), '0::/shell/gone\n', 'k', systemd=False)
    assert list(found.roots.values()) == [tmp_path / name for name in roots]


def test_under_systemd_the_group_above_the_pods_keeps_its_weight(env, tmp_path, monkeypatch):
    monkeypatch.setattr(cgroups, '_write', lambda path, text: path.write_text(text))
    monkeypatch.setattr(cgroups, 'automatic', lambda env, data: Hierarchies(True, {'cpu': tmp_path / 'k'}))
    monkeypatch.setattr(cgroups.delegation, 'applies', lambda: True)
    assert 'cpu' in Cgroups.of_agent(env, tmp_path).controllers
    assert not (tmp_path / 'k/cpu.weight').exists()


def test_only_the_controllers_of_a_control_group_mount_count():
    others = '34 31 0:31 / /n rw - cgroup cgroup rw,name=systemd\n35 31 0:32 / /t rw - tmpfs tmpfs rw,memory\n'
    assert mounted(others + V2, '') == mounted(V2, '')


def test_the_lineage_of_version_1_follows_each_controllers_own_group_up_to_its_mount():
    machine = Hierarchies(False, {'cpu': Path('/g/cpu'), 'memory': Path('/g/memory')})
    assert lineages(machine, '2:cpu,cpuacct:/a/b\n1:memory:/c\n0::/other\n') == {
        'cpu': [Path('/g/cpu/a/b'), Path('/g/cpu/a'), Path('/g/cpu')],
        'memory': [Path('/g/memory/c'), Path('/g/memory')],
    }


def test_a_sweep_removes_the_empty_groups_of_pods_and_keeps_the_others(unified, tmp_path):
    (tmp_path / 'k/podu2/c1').mkdir(parents=True)
    unified.sweep()
    assert [group.name for group in tmp_path.glob('k/pod*')] == ['podu1']


def test_a_kernel_without_control_groups_has_no_hierarchies():
    env = Mock()
    env.disk.read.side_effect = [b'', FileNotFoundError()]
    assert of_this_process(env) == (Hierarchies(False), '')
