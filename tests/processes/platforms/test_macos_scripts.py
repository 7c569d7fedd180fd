"""The README's three terminals, the chaos script and the benchmarks on an imitated Mac."""

import contextlib
import json
import re
import shutil
import signal
import subprocess
import sys

import pytest

from bench.catalogue import BENCHMARKS, NEEDS_LINUX
from kubeling.cluster.directory.processes import wait_for_exit
from tests.lab.waiting import WITHIN_S, until_sync
from tests.support.commands import started
from tests.support.paths import ROOT
from tests.support.platforms.mac import PYTHON_ERRORS, Mac
from tests.support.ports import port_base
from tests.support.terminals import Window

LEAVES_A_DAEMON = """
import signal, subprocess, sys, tempfile
from tests.lab import guard

guard.begin('script')
tempfile.mkdtemp()
subprocess.run([sys.executable, '-Ic', 'import os, signal; os.fork() or signal.pause()'], start_new_session=True)
print('ready', flush=True)
signal.pause()
"""
EACH_MODULE = """
import runpy, sys
for line in sys.argv[1:]:
    sys.argv = line.split()
    try:
        runpy.run_module(sys.argv[0], run_name='__main__', alter_sys=True)
    except SystemExit as end:
        assert end.code == 2, line
"""
"""Runs several scripts in one process."""


@pytest.fixture
def mac(tmp_path):
    return Mac(tmp_path / 'home')


def test_the_pods_of_a_closed_terminal_move_and_a_killed_one_leaves_nothing(mac):
    for program in ('bash', 'env'):
        (mac.programs / program).symlink_to(shutil.which(program))
    data = mac.project / '.kubeling'
    with port_base() as base, contextlib.ExitStack() as stack:
        stack.callback(mac.kctl, 'cluster down')
        windows = [stack.enter_context(contextlib.closing(Window(mac.environment))) for _ in range(3)]
        for n, window in enumerate(windows, 1):
            window.run(
                [sys.executable, *f'-m kctl cluster server {n} --port-base {base} --data-dir'.split(), str(data)]
            )
        first, second, third = windows
        for n, window in enumerate(windows, 1):
            window.shows('Pods are simulated', f'node-{n} ready', 'leads the controllers')
        mac.environment['KUBECONFIG'] = str(data / 'kubeconfig')
        until_sync(lambda: mac.kctl('get nodes -o jsonpath={..taints}'), lambda taints: not taints.strip())
        mac.kctl('create deployment web --image=nginx --replicas=6')
        mac.kctl('rollout status deployment/web')
        mac.kctl('chaos slow store-2 --delay 1ms')
        mac.kctl('chaos freeze node-3')
        assert 'healed: node-3 is frozen' in mac.kctl('chaos heal')
        second.shows('fault injected: store-2 has a delay of 1ms', 'fault healed: node-3 is frozen')
        shown = len(second.text())
        first.close()
        second.shows('node-1 is not Ready', 'store-1 is lost', 'of web moved from node-1 to node-', after=shown)
        mac.kctl('create configmap without-one')

        [command] = third.processes()
        children = command.children()
        assert {child.cmdline()[3] for child in children} == {'kubeling.cluster.supervisor.fresh'}
        command.kill()
        assert wait_for_exit(children, WITHIN_S) == []
        assert 'server-2 stopped' in mac.kctl('cluster down --all')
    said = [*(window.text() for window in windows), *(log.read_text() for log in data.glob('logs/*'))]
    assert [text for text in said if any(sign in text for sign in PYTHON_ERRORS)] == []


def test_the_terminals_get_another_directory_beside_a_cluster_in_a_container(tmp_path):
    (tmp_path / 'scripts').mkdir()
    script = shutil.copy(ROOT / 'scripts' / 'server', tmp_path / 'scripts')
    (tmp_path / 'scripts' / '_python.sh').write_text('root=.; bootstrap() { echo "$KUBELING_PROJECT_FOLDER" "$5"; }')
    assert './.kubeling 1' in subprocess.check_output([script, '1'], cwd=tmp_path, text=True)
    (tmp_path / '.kubeling').mkdir()
    (tmp_path / '.kubeling' / 'data-dir').write_text(f'{tmp_path}\n')
    (tmp_path / 'container.json').touch()
    assert './.kubeling-terminals 1' in subprocess.check_output([script, '1'], cwd=tmp_path, text=True)


def test_chaos_fills_a_disk_and_names_the_faults_that_it_leaves_out(mac):
    said = mac.python('-m', 'scripts.chaos_runs', '--only=full disk', '--stores=1', '--seconds=3', '--seed=1')
    assert 'full disk: member 1' in said
    assert re.search(r'left out, since they need Linux: .*\nclean', said), said


def test_the_watch_benchmark_measures_the_cpu_of_the_store(mac):
    said = mac.python('-m', 'bench', 'watch', '--watchers=10', '--seconds=0.5', '--save=/dev/null')
    figures = [json.loads(line) for line in said.splitlines() if line.startswith('{')]
    assert {figure['metric'] for figure in figures if figure['value'] > 0} >= {'events_per_s', 'cluster_us'}, said


def test_the_benchmarks_that_are_not_refused_can_be_imported(mac):
    mac.python('-c', '\n'.join(f'import bench.{name}' for name in BENCHMARKS if name not in NEEDS_LINUX))


@pytest.mark.parametrize('number', [signal.SIGINT, signal.SIGKILL], ids=lambda number: number.name)
def test_a_signal_to_a_script_leaves_no_daemon_and_no_file(mac, number, tmp_path):
    with started(['-c', LEAVES_A_DAEMON], tmp_path, env={'PYTHONPATH': mac.environment['PYTHONPATH']}) as command:
        command.wait_for('ready')
        command.signal_group(number)
        command.assert_nothing_is_left()
    assert 'Traceback' not in command.output()


def test_a_script_that_needs_linux_says_so_in_one_line(mac):
    commands = (
        'bench images',
        'scripts.chaos_runs --cluster',
        'scripts.chaos_runs --machines 3',
        'tests.endurance.churn',
        'tests.outside.compatibility',
        'tests.outside.etcd_clients',
        'tests.endurance.everyday',
        'tests.endurance.soak',
        'scripts.suite.run --full',
        'scripts.suite.run --job smoke',
        'scripts.suite.check',
    )
    lines = mac.python('-c', EACH_MODULE, *commands).splitlines()
    assert [line for line in lines if ' needs Linux, for ' not in line] == []
    assert len(lines) == len(commands), lines
