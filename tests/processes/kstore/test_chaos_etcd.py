"""`kctl chaos etcd`, with real members and programs."""

import os
import re
import shlex
import signal
import subprocess
import sys

import psutil
import pytest

from kubeling.cluster.directory.processes import wait_for_exit
from tests.lab.localcluster import OFFLINE
from tests.support.paths import ROOT

KCTL = (sys.executable, '-m', 'kctl', 'chaos', 'etcd')
ENVIRONMENT = os.environ | OFFLINE | {'PYTHONPATH': str(ROOT)}
WORKERS = (sys.executable, str(ROOT / 'examples/store/two_workers.py'))
CALL = """
import json, os, sys, time, urllib.request

def call(url, path, **request):
    while True:
        try:
            return json.load(urllib.request.urlopen(f'{url}/v3/{path}', json.dumps(request).encode(), 60))
        except urllib.error.HTTPError:
            time.sleep(0.05)

urls = os.environ['ETCD_ENDPOINTS'].split(',')
"""
READS_LOCALLY_IN_ETCDS_PROTOCOL = """
from kstore.etcdapi.reader import RangeReader
RangeReader._when_readable = lambda self, call, read, serializable: call.when_writable(read)
"""


def run(*arguments, cwd, **variables):
    environment = ENVIRONMENT | variables
    return subprocess.run([*KCTL, *arguments], cwd=cwd, env=environment, capture_output=True, text=True, check=False)


def test_a_program_keeps_its_exit_code_and_its_calls_are_checked_and_drawn(tmp_path):
    program = CALL + "for url in urls: call(url, 'kv/put', key='YQ==')\nsys.exit(7)"
    options = ('--for', '1s', '--only', 'slow program')
    done = run(*options, '--plot', '--', sys.executable, '-c', program, cwd=tmp_path, http_proxy='http://127.0.0.1:9')
    assert done.returncode == 7, done.stdout + done.stderr
    assert 'calls checked 3\nunexplained 0\nfaults 1 (slow program 1)' in done.stdout
    assert re.search(
        r'the command failed with exit code 7 (during|after) "slow program: store-\d \(leader\)', done.stdout
    )
    [seed] = re.findall(r'FAILED; again with --seed (\d+)', done.stdout)
    again = shlex.split(done.stdout.partition('to repeat it: ')[2])
    assert again == ['kctl', 'chaos', 'etcd', '--seed', seed, *options, '--', sys.executable, '-c', program]
    assert '3 attempts to write, 3 faults' in (tmp_path / 'chaos.svg').read_text()


@pytest.mark.needs('etcd')
def test_etcdctl_needs_no_option(tmp_path):
    script = 'until etcdctl put /a 1; do :; done; etcdctl lock /lock -- etcdctl get /a --print-value-only'
    done = run('--for', '1s', '--only', 'kill store', '--', 'sh', '-c', script, cwd=tmp_path, ETCDCTL_USER='own:user')
    assert done.returncode == 0, done.stdout + done.stderr
    assert 'OK\n1\n' in done.stdout
    assert re.search(r'calls checked \d.*\nclean \(seed', done.stdout, re.DOTALL)


def test_a_stale_read_in_etcds_protocol_fails_the_run(tmp_path):
    planted = f'import site\nsite.addsitedir({str(ROOT)!r})\n{READS_LOCALLY_IN_ETCDS_PROTOCOL}'
    (tmp_path / 'sitecustomize.py').write_text(planted)
    program = CALL + (
        'import itertools\n'
        'for writer in itertools.cycle(urls):\n'
        "    written = call(writer, 'kv/put', key='YQ==')['header']['revision']\n"
        "    if any(int(call(url, 'kv/range', key='YQ==')['header']['revision']) < int(written) for url in urls):\n"
        '        break\n'
    )
    done = run('--only', 'slow link', '--', sys.executable, '-c', program, cwd=tmp_path, PYTHONPATH=str(tmp_path))
    assert done.returncode == 1, done.stdout + done.stderr
    assert 'unexplained 1' in done.stdout
    assert re.search(r"the store is at fault, not the command: a stale read.*\n.*get\(b'a'\)", done.stdout)


def test_the_example_fails_if_it_ignores_its_lease(tmp_path):
    done = run('--only', 'cut program from all', '--', *WORKERS, '--ignore-lease', '--seconds=200', cwd=tmp_path)
    assert done.returncode == 1, done.stdout + done.stderr
    assert 'two workers held the lock at once' in done.stdout
    assert 'unexplained 0' in done.stdout


def test_the_example_passes_if_it_heeds_its_lease(tmp_path):
    done = run('--only', 'cut program from all', '--seed=1', '--for=8s', '--', *WORKERS, '--seconds=25', cwd=tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr
    assert re.search(r'one worker at a time, in ([2-9]|\d\d+) turns', done.stdout)


@pytest.mark.parametrize('number', [signal.SIGTERM, signal.SIGKILL])
def test_no_member_outlives_a_run_that_a_signal_ends(tmp_path, number):
    program = CALL + "call(urls[0], 'kv/put', key='YQ==')\nprint('written', flush=True)\nsys.stdin.read()"
    argv = [*KCTL, '--only', 'slow program', '--', sys.executable, '-c', program]
    with subprocess.Popen(
        argv, cwd=tmp_path, env=ENVIRONMENT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        assert 'written\n' in process.stdout
        members = [
            one for one in psutil.Process(process.pid).children() if 'kubeling.localstore.member' in one.cmdline()
        ]
        process.send_signal(number)
        process.wait()
        said, _ = process.communicate()
    assert (len(members), wait_for_exit(members, 60)) == (3, [])
    if number == signal.SIGTERM:
        assert process.returncode == 143
        assert re.search(r'calls checked 1\n.*partial: clean', said, re.DOTALL)
