"""Nothing outlives the command of a script or a benchmark."""

import os
import signal
from pathlib import Path

import psutil
import pytest

from knode.runtime import delegation
from tests.lab.live_files import paths_matching
from tests.lab.waiting import until_sync
from tests.support.commands import started

SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGKILL)
KUBERNETES = ('kube-apiserver',)
SCRIPTS = {
    'chaos': ('-m scripts.chaos_runs', 'localstore.member', ()),
    'soak': ('-m tests.endurance.soak --nodes 5', 'cluster up', ()),
    'everyday': ('-m tests.endurance.everyday describe', 'cluster up', ('kubectl',)),
    'twin': ('-m tests.twin', '--etcd-servers', KUBERNETES),
    'etcd_clients': ('-m tests.outside.etcd_clients --only aetcd', '--initial-cluster', ()),
    'compatibility': ('-m tests.outside.compatibility', 'cluster up', ('kubectl',)),
    'bench': ('-m bench watch', '-m kstore', ()),
}
"""The arguments of each script, words in the command line of one of its servers, and what it needs."""
OTHER_ENTRIES = {
    'twin scenarios': ('-m tests.twin scenarios', '--etcd-servers', KUBERNETES),
    'twin churn': ('-m tests.twin churn', '--etcd-servers', KUBERNETES),
    'corpus': ('scripts/corpus.py examples/hello', '-m kapi', ()),
}
"""Further ways into the same code. SIGKILL, which only the guard can answer, shows that each is guarded."""
CASES = [
    pytest.param(arguments, server, number, id=f'{name}-{number.name}', marks=pytest.mark.needs(*needs))
    for scripts, numbers in ((SCRIPTS, SIGNALS), (OTHER_ENTRIES, (signal.SIGKILL,)))
    for name, (arguments, server, needs) in scripts.items()
    for number in numbers
]

SCRIPT = """
import signal, subprocess, sys, tempfile
from tests.lab import guard

guard.begin('script')
tempfile.mkdtemp()
subprocess.run(['setsid', '--fork', 'env', '-i', 'sleep', '1001'], check=True)
with guard.on_stop(lambda: print('result so far')):
    {work}
"""
"""A script that leaves a directory and a daemon, which has neither its session nor its environment."""
WAITING = SCRIPT.format(work="print('ready', flush=True); signal.pause()")


@pytest.mark.parametrize(('arguments', 'server', 'number'), CASES)
@pytest.mark.repetition('number')
def test_a_signal_to_a_script_leaves_no_process_and_no_file(arguments, server, number, tmp_path):
    (tmp_path / 'pip.py').write_text('')  # etcd_clients installs nothing, and waits in the import of its client
    (tmp_path / 'aetcd.py').write_text('import signal; signal.pause()')
    with started(arguments.split(), tmp_path, env={'PYTHONPATH': str(tmp_path)}) as command:
        command.wait_for_process(server).suspend()
        command.signal_group(number)
        command.assert_nothing_is_left()
    if number != signal.SIGKILL:
        assert command.wait() == 128 + number, command.output()
        assert f'stopped by {number.name}, so the result is partial' in command.output()
    assert 'Traceback' not in command.output()


@pytest.mark.parametrize(
    ('number', 'last_words'),
    [
        (signal.SIGTERM, 'result so far\nscript: stopped by SIGTERM, so the result is partial.'),
        (signal.SIGKILL, 'script: the command was killed, so there is no result.'),
    ],
    ids=['SIGTERM', 'SIGKILL'],
)
def test_a_paused_daemon_ends_with_the_command(number, last_words, tmp_path):
    with started(['-c', WAITING], tmp_path) as command:
        command.wait_for('ready')
        command.wait_for_process('sleep 1001').suspend()
        command.process.send_signal(number)
        command.assert_nothing_is_left()
    assert command.output() == f'ready\n{last_words}\n'


def test_a_script_that_has_missed_the_signal_gets_it_again(tmp_path):
    steps = (
        'signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])',
        "print('ready', flush=True)",
        'signal.sigwait([signal.SIGTERM])',
        'signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])',
        'signal.pause()',
    )
    with started(['-c', SCRIPT.format(work='; '.join(steps))], tmp_path) as command:
        command.wait_for('ready')
        command.process.terminate()
        command.assert_nothing_is_left()
    assert 'result so far' in command.output()


@pytest.mark.parametrize('victim', ['keeper', 'script'])
def test_nothing_is_left_if_another_process_of_the_guard_is_killed(victim, tmp_path):
    with started(['-c', WAITING], tmp_path) as command:
        command.wait_for('ready')
        keeper = command.wait_for_process('keeper --data-dir')
        [script] = [child for child in keeper.children() if '-c' in child.cmdline()]
        {'keeper': keeper, 'script': script}[victim].kill()
        command.assert_nothing_is_left()
    assert command.wait() == 128 + signal.SIGKILL


def test_a_script_keeps_its_exit_code_and_the_reader_that_its_shell_started(tmp_path):
    shell = ['bash', '-c', 'exec "$@" > >(cat; echo read to the end)', 'bash']
    with started(['-c', SCRIPT.format(work='sys.exit(3)')], tmp_path, prefix=shell) as command:
        assert command.wait() == 3, command.output()
        until_sync(command.output, lambda output: 'read to the end' in output)
        assert list(command.temporary.iterdir()) == []


def test_a_script_under_nohup_outlives_its_terminal_and_ctrl_z_pauses_it(tmp_path):
    with started(['-c', WAITING], tmp_path, prefix=['nohup']) as command:
        command.wait_for('ready')
        [script] = [one for one, line in command.descendants().items() if 'guard.begin' in line]
        command.signal_group(signal.SIGHUP)
        command.signal_group(signal.SIGTSTP)
        for process in (script, psutil.Process(command.process.pid)):
            until_sync(process.status, lambda status: status == psutil.STATUS_STOPPED)
        command.signal_group(signal.SIGCONT)
        command.signal_group(signal.SIGTERM)
        assert command.wait() == 128 + signal.SIGTERM, command.output()
    assert 'result so far' in command.output()


def test_another_ctrl_c_ends_a_script_that_does_not_wind_down(tmp_path):
    work = "with guard.winding_down(lambda: None): print('ready', flush=True); subprocess.run(['sleep', '1002'])"
    with started(['-c', SCRIPT.format(work=work)], tmp_path) as command:
        command.wait_for('ready')
        command.descendants()
        until_sync(lambda: command.process.send_signal(signal.SIGINT) or command.process.poll(), every_s=0.2)
        command.assert_nothing_is_left()
    assert 'stopped by SIGINT, so there is no result' in command.output()


@pytest.mark.parametrize(('lost', 'code'), [('pipe', 0), ('terminal', 0), ('full disk', 1)])
def test_a_script_whose_output_is_lost_does_its_work_and_cleans_up(lost, code, tmp_path):
    if lost == 'full disk':
        output = os.open('/dev/full', os.O_WRONLY)
    else:
        reader, output = os.pipe() if lost == 'pipe' else os.openpty()
        os.close(reader)
    work = f"print('result', flush=True); open({str(tmp_path / 'done')!r}, 'w').close()"
    with started(['-c', SCRIPT.format(work=work)], tmp_path, output=output) as command:
        os.close(output)
        command.assert_nothing_is_left()
    assert (tmp_path / 'done').exists()
    assert command.wait() == code


WITH_A_CLUSTER = """
import signal
from tests.lab import guard, localcluster

guard.begin('script')
with localcluster.cluster('--stores=1', '--nodes=1', '--example=hello'):
    print('the pods run', flush=True)
    signal.pause()
"""


def test_a_detached_cluster_ends_after_sigkill_with_its_pods_and_what_they_keep_elsewhere(tmp_path):
    with started(['-c', WITH_A_CLUSTER], tmp_path) as command:
        command.wait_for('the pods run')
        [node] = paths_matching(command.temporary, '*/*/cluster/node-1')
        assert paths_matching(node, 'pods/*/*.sock')
        name = delegation.name_of(node)
        command.signal_group(signal.SIGKILL)
        command.assert_nothing_is_left()
    assert not Path('/dev/shm', name).exists()
    assert [parent for parent, folders, _ in os.walk(delegation.MOUNT) if name in folders] == []
