"""The fault-injection script of the README, in short form."""

import re
import resource
import signal
import subprocess
import sys

import pytest

from kcore.env import Env
from kstore.errors import NoSpace
from kubeling.chaos.timeline import Election, Role, Timeline, Write
from kubeling.cluster.directory.faults import Fault
from kubeling.localstore.faulty import limit_files
from kubeling.localstore.members import HEAL_S
from scripts.chaos_runs.peer import EtcdCluster
from scripts.chaos_runs.store import Cluster
from tests.lab.waiting import until
from tests.support.commands import started
from tests.support.paths import ROOT


def chaos(*flags: str) -> str:
    argv = [sys.executable, '-m', 'scripts.chaos_runs', '--seed', '1', *flags]
    done = subprocess.run(argv, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert done.stdout.endswith('clean (seed 1)\n')
    assert int(re.search(r'^faults (\d+)', done.stdout, re.MULTILINE)[1]) > 0
    return done.stdout


def test_a_store_under_faults_loses_no_acknowledged_write():
    chaos('--seconds', '5')


@pytest.mark.needs('etcd')
def test_etcd_gets_the_same_faults_and_both_runs_are_drawn(tmp_path):
    flags = ['--seed', '3', '--seconds', '6', '--only', 'cut', '--vs', 'etcd', '--plot', tmp_path / 'run.svg']
    out = subprocess.check_output([sys.executable, '-m', 'scripts.chaos_runs', *flags], cwd=ROOT, text=True)
    for row in (r'lost +0 +0', r'watch missed +0 +0', r'cut[a-z ]*, leader +[1-9]'):
        assert re.search(f'^{row}', out, re.MULTILINE), out
    texts = re.findall(r'>([^<]+)</text>', (tmp_path / 'run.svg').read_text())
    assert texts.count('member 3') == 2
    assert sum(text.startswith('cut') for text in texts) >= 2


def test_the_picture_names_each_term_that_was_won_during_the_run(tmp_path):
    from kubeling.chaos import plot  # matplotlib would slow the collection of all tests

    course = Timeline(
        writes=[Write(0, 1, True), Write(9, 10, True)],
        roles={1: [(-1, Role.LEADER), (4, Role.SILENT)], 2: [(-1, Role.FOLLOWER), (5, Role.LEADER)]},
        elections={1: Election(-1, 1), 3: Election(5, 2)},
    )
    plot.draw({'store': course}, tmp_path / 'run.svg', '')
    assert re.findall(r'>(term \d+)</text>', (tmp_path / 'run.svg').read_text()) == ['term 3']


@pytest.mark.needs('etcd')
async def test_a_leader_of_etcd_that_is_cut_off_is_replaced(tmp_path):
    cluster = EtcdCluster(Env.real(), tmp_path, 3, 'etcd')

    async def leaders():
        found = set()
        for member in cluster.members:
            async with cluster.client_of(member, HEAL_S) as client:
                status = await client.status()
            if status['leader'] == status['member']:
                found.add(member.name)
        return found

    try:
        await cluster.prepare()
        await cluster.recover()
        [first] = await until(leaders, lambda found: len(found) == 1)
        with cluster.links.suffering(Fault('cut', first, direction='out')):
            assert await until(leaders, lambda found: found and first not in found)
    finally:
        await cluster.close()


@pytest.mark.parametrize('fault', ['power cut of all', 'flipped bit'])
def test_a_store_survives_power_cuts_and_flipped_bits(fault):
    assert fault in chaos('--seconds', '10', '--only', fault)


@pytest.mark.needs('root', 'lab', 'loop-devices', 'e2fsprogs', 'mount', 'faketime')
@pytest.mark.parametrize(('fault', 'processes'), [('power cut during a start', '2'), ('clock -2d', '1')])
def test_a_whole_cluster_keeps_its_contents_under_chaos(fault, processes):
    assert fault in chaos('--cluster', '--seconds', '0', '--stores', '1', '--api-processes', processes, '--only', fault)


@pytest.mark.needs('root', 'lab', 'loop-devices', 'e2fsprogs', 'mount', 'faketime')
def test_a_whole_cluster_keeps_its_guarantees_through_a_forced_deletion():
    out = chaos('--cluster', '--seconds', '0', '--stores', '1', '--api-processes', '2', '--only', 'forced deletion')
    assert 'forced deletions 1\n' in out
    assert not re.findall(r'^.* checked 0$', out, re.MULTILINE)


async def test_a_full_disk_reaches_the_member_and_is_repaired(tmp_path):
    cluster = Cluster(Env.real(), tmp_path, 1, ())
    [member] = cluster.members
    try:
        before = await cluster.recover()
        limit_files(member, 2**16)
        async with cluster.client_of(member, HEAL_S) as client:
            with pytest.raises(NoSpace):
                await until(lambda: client.put(b'key', bytes(2**16)), lambda _: False)
        limit_files(member, resource.RLIM_INFINITY)
        assert await cluster.recover() > before
    finally:
        await cluster.close()


def test_a_signal_ends_the_faults_and_the_run_so_far_is_judged(tmp_path):
    with started(['-m', 'scripts.chaos_runs', '--seed', '1', '--only', 'SIGSTOP'], tmp_path) as command:
        command.wait_for('SIGSTOP: member')
        command.signal_group(signal.SIGTERM)
        command.assert_nothing_is_left()
    assert '\nlost 0\n' in command.output()
    assert '\npartial: clean (seed 1)\n' in command.output()
