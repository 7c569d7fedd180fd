"""A command of `cluster.run` on the cluster's clock."""

import asyncio
import os
import select
import signal
import subprocess
import sys
from datetime import UTC, datetime

import pytest

from kcore import linux
from kubeling.testing import Cluster, ClusterFailed, CommandFailed, UsageError
from kubeling.testing.processes import execution, pacing
from tests.support.testing.commands import lines, python, seconds_between_lines

pytestmark = pytest.mark.needs('linux')

WAITS = """
    import asyncio, _multiprocessing
    silent = os.pipe()[0]
    print('start')
    print(time.sleep(3600))
    print(threading.Event().wait(3600))
    print(select.select([silent], [], [], 3600))
    print(select.poll().poll(3600_000))
    print(signal.sigtimedwait([signal.SIGUSR2], 3600))
    print(_multiprocessing.SemLock(1, 0, 1, f'/wall-{os.getpid()}', True).acquire(True, 3600))
    print(asyncio.run(asyncio.sleep(3600)))
    print(os.system('sleep 3600'))
    threading.Timer(3600, lambda: print(time.strftime('%F %R', time.gmtime()))).start()
"""


def change_monitor(monkeypatch, statements):
    monkeypatch.setattr(execution, '_MONITOR', execution._MONITOR.replace('main()', f'{statements}; main()'))


def deny(monkeypatch, *calls):
    change_monitor(
        monkeypatch,
        'from kcore.tracing import seccomp as s; from knode.node.linux import host; '
        'host.prctl(host.PR_SET_NO_NEW_PRIVS, 1); '
        f's.install(s.build_filter(s.filter_rule({calls}, s.ERRNO | 1), foreign=s.ALLOW))',
    )


async def test_it_needs_no_call_that_docker_denies(cluster, monkeypatch):
    deny(monkeypatch, 'process_vm_readv', 'process_vm_writev', 'pidfd_getfd', 'unshare')
    async with cluster.run(['sh', '-c', 'sleep 3600; date -u +%R'], time='virtual') as process:
        await process.wait()
    assert lines(process) == ['01:00']


SLOW_REAPING = """
    descriptors = [os.dup(0) for _ in range(900)]
    for _ in range(20):
        if not (child := os.fork()):
            signal.pause()
        for descriptor in descriptors:  # the kernel drops these entries while the parent reaps the child
            os.stat(f'/proc/{child}/fdinfo/{descriptor}')
        os.kill(child, signal.SIGKILL)
        os.waitpid(child, 0)
"""


async def test_time_stands_still_while_a_parent_reaps_its_child(cluster):
    async with cluster.run(python(SLOW_REAPING), time='virtual') as process:
        await process.wait()
    assert cluster.clock.monotonic() < 1


@pytest.mark.parametrize('vdso', ['patched', 'hidden'])
async def test_each_kind_of_wait_takes_its_hour_of_the_cluster(cluster, monkeypatch, vdso):
    if vdso == 'hidden':
        change_monitor(monkeypatch, 'import kubeling.lockstep.programs as p; p._FUNCTIONS += ("absent",)')
    async with cluster.run(python(WAITS), time='virtual') as process:
        assert await process.wait() == 0
    assert lines(process)[1:] == [
        'None',
        'False',
        '([], [], [])',
        '[]',
        'None',
        'False',
        'None',
        '0',
        '2026-01-01 09:00',
    ]
    assert [int(span) for span in seconds_between_lines(process)] == [3600] * 9
    assert process.virtual
    assert process.limits == []


@pytest.mark.needs('node')
async def test_a_timer_of_node_fires_after_its_hour_and_not_before(cluster):
    command = ['node', '-e', 'setTimeout(() => console.log(new Date().toISOString().slice(0, 16)), 3600e3)']
    async with cluster.run(command, time='virtual') as process:
        await cluster.clock.advance('59m59s')
        assert lines(process) == []
        await cluster.clock.advance('2s')
        assert lines(process) == ['2026-01-01T01:00']


async def test_signals_neither_shorten_nor_lengthen_a_wait(cluster):
    source = 'signal.signal(signal.SIGUSR1, lambda *_: None); print(); select.poll().poll(100_000); print()'
    async with cluster.run(python(source), time='virtual') as process:
        for number in (signal.SIGWINCH, signal.SIGUSR1, signal.SIGSTOP, signal.SIGCONT, signal.SIGWINCH):
            await cluster.clock.advance('10s')
            os.kill(process.pid, number)
        await process.wait()
    assert seconds_between_lines(process) == [pytest.approx(100.1, abs=0.1)]


async def test_the_clock_waits_for_a_process_that_job_control_continues(cluster):
    async with cluster.run(['sh', '-c', 'while :; do echo; kill -STOP $$; done'], time='virtual') as process:
        for _ in range(20):
            await asyncio.sleep(1)
            os.kill(process.pid, signal.SIGCONT)
        await asyncio.sleep(1)
        process.kill()
    assert seconds_between_lines(process) == [pytest.approx(1, abs=0.1)] * 20


async def test_readings_differ_on_a_frozen_clock_and_follow_one_that_is_set(cluster):
    source = 'print(len({time.time_ns() for _ in range(100)})); time.sleep(0.001); print(time.gmtime().tm_year)'
    with cluster.clock.freeze():
        async with cluster.run(python(source), time='virtual') as process:
            assert lines(process) == ['100']
            cluster.clock.set(datetime(2040, 6, 1, tzinfo=UTC))
            await cluster.clock.advance('1s')
    assert lines(process) == ['100', '2040']


async def test_a_spinning_thread_does_not_starve_the_one_that_it_waits_for(cluster):
    source = 'done = []; threading.Timer(0.001, done.append, [1]).start()\nwhile not done: pass'
    async with cluster.run(python(source), time='virtual') as process:
        assert await process.wait() == 0
    assert process.limits == []


async def test_the_clock_gives_up_on_a_process_that_never_rests_and_says_so(cluster, monkeypatch):
    monkeypatch.setattr(pacing, 'RESTLESS_STEPS', 2)
    async with cluster.run(python('while True: pass'), time='virtual') as process:
        await cluster.clock.advance('1h')
    assert 'the clock stopped waiting' in process.limits[0]


async def test_slack_delays_timers_only_in_a_quiet_cluster(cluster):
    await asyncio.sleep(600)
    async with cluster.run(python('while True: print(); time.sleep(1)'), time='virtual', timer_slack='9s') as process:
        await cluster.clock.advance('10m')
    spans = seconds_between_lines(process)
    assert 1 <= spans[0] < 1.5
    assert max(spans) == pytest.approx(10, abs=0.1)


def test_a_blocking_test_kills_restarts_and_stops_a_process(cluster):
    source = "signal.signal(signal.SIGTERM, lambda *_: print('not yet')); print('up'); time.sleep(1e6)"
    exits = []
    with cluster.run(python(source), time='virtual') as process:
        process.on_exit.append(exits.append)
        process.kill()
        assert not process.running
        process.restart()
        assert process.running
        process.stop()
        assert (cluster.clock.now() - process.log[-1].time).total_seconds() > 9.9
    assert lines(process) == ['up', 'up', 'not yet']
    assert (process.starts, process.returncode, exits) == (2, -signal.SIGKILL, [])


async def test_an_exit_fails_the_test_unless_it_is_not_checked(cluster):
    command = ['sh', '-c', 'sleep 5; printf "no %s" luck; exit 3']
    with pytest.raises(CommandFailed, match='exited with code 3\n  no luck'):
        async with cluster.run(command, time='virtual'):
            await cluster.clock.advance('1m')
    exits = []
    async with cluster.run(command, time='virtual', check=False) as process:
        process.on_exit.append(exits.append)
        await cluster.clock.advance('1m')
    assert exits == [3]


async def test_the_loss_of_the_monitor_is_not_taken_for_an_exit(cluster):
    with pytest.raises(ClusterFailed, match='monitor of it failed'):
        async with cluster.run(['sh', '-c', 'kill -9 $PPID; sleep 9'], time='virtual', check=False) as process:
            await process.wait()


async def test_a_long_log_keeps_its_end(cluster, monkeypatch):
    monkeypatch.setattr('kubeling.testing.processes.tail.ENTRIES_MAX', 4)
    async with cluster.run(['seq', '9'], time='virtual') as process:
        await process.wait()
    assert lines(process) == ['7', '8', '9']
    assert [line.text for line in process.log.since(7)] == ['8', '9']
    assert process.log.since(2) == process.log


async def test_a_log_of_long_lines_is_bounded_in_bytes(cluster, monkeypatch):
    monkeypatch.setattr('kubeling.testing.processes.tail.BYTES_MAX', 100_000)
    async with cluster.run(['seq', '-f', '%010000g', '100'], time='virtual') as process:
        await process.wait()
    assert [line.lstrip('0') for line in lines(process)] == [str(n) for n in range(91, 101)]


async def test_mistakes_are_named(cluster):
    for error, text, command, options in (
        (FileNotFoundError, 'bin/absent', ['bin/absent'], {'time': 'virtual', 'check': False}),
        (FileNotFoundError, '/absent', ['true'], {'time': 'virtual', 'cwd': '/absent'}),
        (UsageError, "not 'fast'", ['true'], {'time': 'fast'}),
        (UsageError, "no option 'stdout'", ['true'], {'time': 'virtual', 'stdout': None}),
        (UsageError, 'needs a command as a list', 'true', {'as_pod': 'pod/a'}),
        (UsageError, 'or a workload', ['true'], {'as_pod': 'service/kubernetes'}),
    ):
        with pytest.raises(error, match=text):
            async with cluster.run(command, **options):
                pytest.fail('the block ran')


async def test_without_ptrace_a_process_runs_in_real_time_and_says_so(cluster, monkeypatch):
    deny(monkeypatch, 'ptrace')
    cluster.clock.set(datetime(2100, 6, 1, tzinfo=UTC))
    async with cluster.run(['date', '+%Y'], time='virtual') as process:
        await process.wait()
    assert int(lines(process)[0]) < 2100
    assert not process.virtual
    assert process.limits == ['It runs in real time, because ptrace is refused: operation not permitted.']


async def test_a_cluster_in_real_time_says_so():
    async with Cluster(time='real', nodes=0) as cluster, cluster.run(['sleep', '1000'], time='virtual') as process:
        assert process.limits == ['It runs in real time, because the cluster does.']
    assert process.returncode == -signal.SIGTERM


def test_not_even_a_daemon_outlives_a_killed_test():
    daemon = python('os.fork() or os.setsid() or print(os.getpid()); signal.pause()')
    source = (
        'from kubeling.testing import Cluster\n'
        f'with Cluster(nodes=0) as cluster, cluster.run({daemon}, time="virtual") as process:\n'
        '    input(f"{process.log[0].text}\\n")'
    )
    with subprocess.Popen([sys.executable, '-c', source], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as test:
        ended = linux.open_process(int(test.stdout.readline()))
        test.kill()
    assert select.select([ended], [], [], 60)[0] == [ended]
    os.close(ended)
