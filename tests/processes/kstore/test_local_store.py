"""`LocalStore`: its faults take effect, its check finds planted bugs, and it leaves nothing behind."""

import asyncio
import math
import re
import shutil
import subprocess
import sys
import time

import psutil
import pytest

from kstore.errors import LeaseNotFound
from kubeling.cluster.directory.processes import wait_for_exit
from kubeling.store import (
    Env,
    LocalStore,
    MemberDied,
    NotLinearizable,
    StoreClient,
    Timeout,
    Unreachable,
)
from tests.lab.waiting import until, until_sync
from tests.support import loops
from tests.support.paths import ROOT

PATIENT = {'deadline_s': 60}
READS_LOCALLY = """
from kstore.member.barrier import ReadBarrier
ReadBarrier.read = lambda self, ready: ready(None)
"""
DROPS_A_VALUE = """
from kstore.mvcc.store import Store
put = Store.put
Store.put = lambda self, key, value, *rest: put(self, key, b'old' if value == b'new' else value, *rest)
"""


@pytest.fixture
def plant(tmp_path, monkeypatch):
    """Run some code in each member that is started afterwards."""

    def plant(code):
        (tmp_path / 'sitecustomize.py').write_text(f'import site\nsite.addsitedir({str(ROOT)!r})\n{code}')
        monkeypatch.setenv('PYTHONPATH', str(tmp_path))

    return plant


def members_of(pid=None):
    return [child for child in psutil.Process(pid).children() if 'kubeling.localstore.member' in child.cmdline()]


async def test_each_fault_of_the_leader_moves_the_lead_and_the_history_is_checked_and_drawn(local_store, tmp_path):
    store = local_store
    async with store.client(**PATIENT) as client:
        for fault in (store.kill, store.freeze, store.cut):
            leader = await store.leader()
            await fault(leader)
            assert await store.leader() != leader
            written = await client.put(b'/a', fault.__name__.encode())
            await store.heal()
            async with store.client(leader, **PATIENT) as returned:
                assert (await returned.get(b'/a', serializable=True)).revision == written.revision
    assert await store.check() == 6
    await store.plot(tmp_path / 'run.svg')
    texts = re.findall(r'>([^<]+)</text>', (tmp_path / 'run.svg').read_text())
    assert {'kill', 'freeze', 'cut', 'member 3', '3 attempts to write, 3 faults'} <= set(texts)


@pytest.mark.parametrize('amount', [{'sync_s': 0.2}, {'delay_s': 0.1}, {'bits_per_s': 4e6}])
async def test_slow_members_delay_a_write(local_store, amount):
    async with local_store.client(**PATIENT) as client:
        await client.put(b'/a', b'')
        for member in local_store.members:
            await local_store.slow(member, **amount)
        await client.revision()
        began = time.monotonic()
        await client.put(b'/a', bytes(100_000))
        assert time.monotonic() - began > 0.15  # a busy machine only adds to it


async def test_without_a_quorum_the_faults_are_named_and_an_unanswered_write_is_allowed_for(local_store):
    store = local_store
    leader = await store.leader()
    async with store.client(leader, **PATIENT) as client:
        await client.put(b'/a', b'1')
        for member in set(store.members) - {leader}:
            await store.freeze(member)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(client.put(b'/a', b'2'), 0.2)
    with pytest.raises(Timeout, match=r'no member has led .*; store-\d is frozen; store-\d is frozen'):
        await store.leader(within_s=0.2)
    await store.heal()
    assert await store.check() == 2


async def test_the_check_rejects_a_store_whose_followers_read_without_the_leader(plant):
    plant(READS_LOCALLY)
    async with LocalStore() as store, store.client(**PATIENT) as writer:
        await writer.put(b'/a', b'old')
        follower = await store.leader() % 3 + 1
        async with store.client(follower, **PATIENT) as reader:
            await until(lambda: reader.get(b'/a', serializable=True), lambda reply: reply.kv)
            await store.cut(follower)
            await writer.put(b'/a', b'new')
            assert (await reader.get(b'/a')).kv.value == b'old'
        await store.heal()
        with pytest.raises(NotLinearizable, match=r"(?s)a stale read.*get\(b'/a'\).*began after.*b'new'"):
            await store.check()


async def test_a_member_that_is_cut_from_its_clients_leads_on_and_serves_them_after_the_healing(local_store):
    store = local_store
    leader = await store.cut('store-leader', peer='clients')
    async with store.client(leader, **PATIENT) as cut_off, store.client(leader % 3 + 1, **PATIENT) as other:
        held_back = asyncio.create_task(cut_off.put(b'/a', b'late'))
        await other.put(b'/a', b'early')
        assert (await store.leader(), held_back.done(), await store.check()) == (leader, False, 1)
        await store.heal(leader, fault='cut')
        assert (await held_back).revision == 3
    assert await store.check() == 2


async def test_the_check_rejects_a_store_that_acknowledges_a_value_and_keeps_the_old_one(plant):
    plant(DROPS_A_VALUE)
    async with LocalStore(1) as store, store.client(**PATIENT) as client:
        await client.put(b'/a', b'old')
        assert await store.check() == 1
        await client.put(b'/a', b'new')
        with pytest.raises(NotLinearizable, match=r"a lost write:\n  \S+ at store-1: put\(b'/a', b'new'\)"):
            await store.check()


async def test_the_check_rejects_a_store_whose_disk_has_lost_a_write_that_nobody_reads(tmp_path):
    async with LocalStore(1) as store:
        data = store.directory / 'store-1'
        await store.kill(1)
        shutil.copytree(data, tmp_path / 'before')
        await store.heal()
        async with store.client(**PATIENT) as client:
            await client.put(b'/a', b'1')
        await store.kill(1)
        shutil.rmtree(data)
        shutil.copytree(tmp_path / 'before', data)
        await store.heal()
        with pytest.raises(NotLinearizable, match=r"(?s)a lost write.*put\(b'/a', b'1'\)"):
            await store.check()


async def test_the_end_of_a_lease_and_a_compaction_and_a_client_of_ones_own_pass():
    async with LocalStore(1) as store, store.client(**PATIENT) as client:
        lease = await client.lease_grant(60)
        await client.put(b'/leased', b'', lease=lease)
        await client.lease_revoke(lease)
        with pytest.raises(LeaseNotFound):
            await client.put(b'/late', b'', lease=lease)
        await client.compact((await client.put(b'/a', b'1')).revision)
        await client.range(b'/', b'0')
        assert await store.check() == 4
        async with StoreClient(store.endpoints, Env.real(), **PATIENT) as other:
            await other.put(b'/a', b'2')
        assert await store.check() == await store.check(other_writers=True) == 5


def test_mistakes_are_refused_with_their_cause(tmp_path):
    for arguments, cause in [({'members': 0}, '1 to 25'), ({'members': 26}, '1 to 25'), ({'flags': '--a'}, 'a list')]:
        with pytest.raises(ValueError, match=cause):
            LocalStore(**arguments)
    unstarted = LocalStore(1)
    with unstarted as store:
        store.kill(1)
        for mistake, cause in [
            (lambda: store.kill(0), 'numbered 1 to 1'),
            (lambda: store.freeze(1), 'is killed'),
            (lambda: store.cut(1), 'only to other members'),
            (lambda: store.cut(1, direction='up'), "'both', 'in' or 'out'"),
            (lambda: store.slow(1), 'a positive number'),
            (lambda: store.slow(1, sync_s='1s'), 'a positive number'),
            (lambda: store.slow(1, sync_s=1, delay_s=-1), 'a positive number'),
            (lambda: store.slow(1, sync_s=math.inf), 'a positive number'),
            (lambda: store.slow(1, bits_per_s=math.nan), 'a positive number'),
            (lambda: store.plot(tmp_path / 'run.pdf'), r'\.svg or \.png'),
            (store.check, 'no call was recorded'),
            (unstarted.__enter__, 'only once'),
        ]:
            with pytest.raises(ValueError, match=cause):
                mistake()
        with pytest.raises(Unreachable, match='async with'):
            loops.run(store.client(deadline_s=0.01).get(b'/a'))
        store.plot(tmp_path / 'run.svg')  # without any write
    with pytest.raises(ValueError, match='only inside'):
        store.heal()
    assert not store.directory.exists()


def test_a_member_that_ends_by_itself_is_reported():
    with pytest.raises(MemberDied, match='--no-such-flag'), LocalStore(1, flags=['--no-such-flag']):
        pass

    def lose_a_member():
        with LocalStore(1):
            [member] = members_of()
            member.kill()
            assert wait_for_exit([member], 60) == []

    with pytest.raises(MemberDied, match='member 1 ended by itself with -9'):
        lose_a_member()


def test_the_members_end_with_a_killed_program_also_if_they_are_frozen():
    program = 'from kubeling.store import LocalStore\nwith LocalStore() as s: s.freeze(1); print(flush=True); input()'
    with subprocess.Popen([sys.executable, '-c', program], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as owner:
        owner.stdout.readline()
        members = members_of(owner.pid)
        owner.kill()
    assert len(members) == 3

    def has_ended(member):
        try:
            return member.status() == psutil.STATUS_ZOMBIE
        except psutil.NoSuchProcess:
            return True

    until_sync(lambda: all(map(has_ended, members)))
