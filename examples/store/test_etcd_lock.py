"""Tests of a program for etcd under faults: `pytest examples/store`. The fixture `local_store` comes with Kubeling."""

import time

import pytest
from etcd_lock import EtcdLock

from kubeling.store import SyncLocalStore


@pytest.mark.parametrize('fault', ['kill', 'freeze', 'cut'])
def test_the_holder_keeps_the_lock_when_the_leader_fails(local_store: SyncLocalStore, fault: str) -> None:
    holder = EtcdLock(local_store.etcd_endpoints, '/lock', ttl_s=60)
    rival = EtcdLock(local_store.etcd_endpoints, '/lock', ttl_s=60)
    assert holder.try_acquire()

    getattr(local_store, fault)(local_store.leader())

    assert not rival.try_acquire()
    assert holder.write('/data', 'of the holder')


def test_a_holder_that_is_cut_off_cannot_write_after_its_lease(local_store: SyncLocalStore) -> None:
    first, *others = local_store.etcd_endpoints
    holder = EtcdLock([first], '/lock', ttl_s=5)
    rival = EtcdLock(others, '/lock', ttl_s=60)
    assert holder.try_acquire()

    local_store.cut(1)
    deadline = time.monotonic() + 60
    while not rival.try_acquire():
        assert time.monotonic() < deadline, 'the lease did not expire'
        time.sleep(0.1)
    local_store.heal()

    assert not holder.write('/data', 'too late')
    assert rival.write('/data', 'of the rival')
