"""The usage of a container that has no control group."""

from knode.node.linux import host
from knode.runtime import usage
from knode.runtime.driver import NS_PER_SECOND, ContainerRecord


def test_a_container_that_ran_for_less_than_a_tick_has_some_cpu_time(monkeypatch):
    stat = b'7 (sleep) S 1 7 7 0 -1 4194304 90 0 0 0 0 0 0 0 20 0 1 0 500 2543616 334'
    monkeypatch.setattr(host, 'read_file', {'/proc/7/stat': stat}.get)
    monkeypatch.setattr(host, 'children', lambda _pid: [])
    monkeypatch.setattr(host, 'all_children', lambda _pid: [])
    found = usage.by_container(1, {'c': ContainerRecord(id='c', name='c', attempt=0, pid=7)})
    assert 0 < found['c'].cpu_ns < NS_PER_SECOND / 100
