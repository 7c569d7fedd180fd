"""The plain files that state a container's limits."""

import pytest

from knode.runtime import limit_files
from knode.runtime.driver import Limits, Stats
from knode.runtime.limit_files import Kernel
from tests.support.knode.runtime.limit_files import LIMITS

HEAD = '#subsys_name\thierarchy\tnum_cgroups\tenabled\n'
SOME = HEAD + 'cpu\t0\t9\t1\ncpuacct\t0\t9\t1\n'
ALL = SOME + 'cpuset\t0\t9\t1\nmemory\t0\t9\t1\n'
VERSION_1 = Kernel(('memory', 'cpu,cpuacct', 'pids'))


@pytest.mark.parametrize(
    ('own', 'listed', 'expected'),
    [
        ('5:name=systemd:/\n4:memory:/a:b\n3:cpu,cpuacct:/\n2:freezer:/\n1:pids:/\n0::/\n', ALL, VERSION_1),
        ('0::/user.slice\n', ALL, Kernel()),
        ('1:net_cls:/\n0::/\n', ALL, Kernel()),
        ('0::/\n', SOME, Kernel(lists_too_few=True)),
        ('0::/\n', ALL.replace('memory\t0\t9\t1', 'memory\t0\t9\t0'), Kernel(lists_too_few=True)),
        ('', '', Kernel()),
    ],
)
def test_the_version_follows_the_hierarchy_of_memory(own, listed, expected):
    assert Kernel.parse(own, listed) == expected


@pytest.mark.parametrize(
    ('limits', 'enforced', 'written'),
    [
        (LIMITS, [], True),
        (LIMITS, ['memory', 'pids'], True),
        (LIMITS, ['cpu', 'memory'], False),
        (Limits(), [], True),
    ],
)
def test_files_are_written_only_for_limits_that_no_group_shows(tmp_path, monkeypatch, limits, enforced, written):
    monkeypatch.setattr(limit_files, 'this_kernel', Kernel)
    view = limit_files.view(str(tmp_path / 'c'), limits, enforced)
    assert bool(view.get('files')) == (tmp_path / 'c').exists() == written
    assert view['enforced'] == enforced


@pytest.mark.parametrize(
    ('kernel', 'before', 'after'),
    [
        (
            Kernel(),
            {'memory.max': '536870912', 'cpu.max': '150000 100000', 'memory.current': '0'},
            {'memory.max': '4096', 'cpu.max': 'max 100000', 'memory.current': '4096'},
        ),
        (
            VERSION_1,
            {'memory.limit_in_bytes': '536870912', 'cpu.cfs_quota_us': '150000', 'cpuacct.usage': '0'},
            {'memory.limit_in_bytes': '4096', 'cpu.cfs_quota_us': '-1', 'cpuacct.usage': '7'},
        ),
    ],
)
def test_a_program_that_keeps_the_files_open_sees_resizes_and_usage(tmp_path, monkeypatch, kernel, before, after):
    monkeypatch.setattr(limit_files, 'this_kernel', lambda: kernel)
    limit_files.view(str(tmp_path / 'c'), LIMITS, ())
    for name, text in before.items():
        (tmp_path / name).hardlink_to(tmp_path / 'c' / name)
        assert (tmp_path / name).read_text() == f'{text}\n'
    limit_files.resize(str(tmp_path / 'c'), Limits(memory_bytes=4096))
    limit_files.count(str(tmp_path / 'c'), Limits(memory_bytes=4096), Stats(7, 5000, 1))
    assert {name: (tmp_path / name).read_text() for name in after} == {n: f'{text}\n' for n, text in after.items()}


def test_a_container_starts_without_the_files_if_they_cannot_be_written(tmp_path):
    (tmp_path / 'file').touch()
    assert limit_files.view(str(tmp_path / 'file' / 'c'), LIMITS, ()) == {}
