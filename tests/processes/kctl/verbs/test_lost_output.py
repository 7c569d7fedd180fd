"""No command abandons its work because its output is gone, and one that only prints ends with its reader."""

import contextlib
import json
import os
import signal
import subprocess
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from kctl.main import cli
from kctl.terminal import FINISH, ONLY_PRINT
from kubeling.cluster.directory.processes import wait_for_exit
from tests.lab.localcluster import OFFLINE
from tests.lab.waiting import WITHIN_S, until_sync
from tests.support.commands import HEEDING
from tests.support.servers import serving
from tests.support.terminals import Window

KCTL = ('env', *(f'{name}={value}' for name, value in OFFLINE.items()), sys.executable, '-m', 'kctl')


def config_maps(prefix, count, **meta):
    items = [
        {
            'apiVersion': 'v1',
            'kind': 'ConfigMap',
            'metadata': {'name': f'{prefix}-{n}', 'labels': {'of': prefix}, **meta},
        }
        for n in range(count)
    ]
    return json.dumps({'apiVersion': 'v1', 'kind': 'List', 'items': items})


def names(kctl, prefix):
    return kctl('get', 'configmaps', '-l', f'of={prefix}', '-o', 'name').out.split()


def pipe_without_reader():
    reading, writing = os.pipe()
    os.close(reading)
    return open(writing, 'wb')


def full_disk():
    return open('/dev/full', 'wb')


def command_in(window, word):
    """The process of the command with this word that the window's shell has started."""
    return until_sync(lambda: [p for p in window.processes() if word in p.cmdline()])[0]


@pytest.mark.parametrize(
    ('prefix', 'lost', 'code', 'complaint'),
    [
        ('piped', pipe_without_reader, 141, ''),
        ('full', full_disk, 1, 'error: standard output could not be written: No space left on device\n'),
    ],
)
def test_apply_creates_all_objects_and_its_exit_code_shows_the_lost_output(kctl, prefix, lost, code, complaint):
    with lost() as out:
        done = subprocess.run(
            [*KCTL, 'apply', '-f', '-'],
            input=config_maps(prefix, 3),
            stdout=out,
            stderr=subprocess.PIPE,
            text=True,
            check=False,
        )
    assert len(names(kctl, prefix)) == 3, done.stderr
    assert (done.returncode, done.stderr) == (code, complaint)


def test_a_watch_ends_with_its_reader(kctl):
    with pipe_without_reader() as out:
        done = subprocess.run([*KCTL, 'get', 'namespaces', '-w'], stdout=out, stderr=subprocess.PIPE, check=False)
    assert (done.returncode, done.stderr) == (141, b'')


class EndlessLogs(BaseHTTPRequestHandler):
    """An API server with one pod. Each of its two logs has a line, and stays open until the client leaves."""

    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        if '/log?' in self.path:
            self.wfile.write(b'a line\n')
            with contextlib.suppress(ConnectionResetError):
                self.rfile.read()
        elif self.path == '/api':
            pods = {'resource': 'pods', 'responseKind': {'kind': 'Pod'}, 'scope': 'Namespaced', 'verbs': ['list']}
            core = {'metadata': {'name': ''}, 'versions': [{'version': 'v1', 'resources': [pods]}]}
            self.wfile.write(json.dumps({'kind': 'APIGroupDiscoveryList', 'items': [core]}).encode())
        else:
            spec = {'containers': [{'name': 'a'}, {'name': 'b'}]}
            pod = {'metadata': {'name': 'web', 'namespace': 'default'}, 'spec': spec}
            self.wfile.write(json.dumps({'items': [pod]}).encode())


def test_following_several_logs_ends_with_the_reader(tmp_path):
    server = ThreadingHTTPServer(('127.0.0.1', 0), EndlessLogs)
    config = {
        'current-context': 'c',
        'contexts': [{'name': 'c', 'context': {'cluster': 'c'}}],
        'clusters': [{'name': 'c', 'cluster': {'server': f'http://127.0.0.1:{server.server_port}'}}],
    }
    (tmp_path / 'config').write_text(json.dumps(config))
    argv = [*KCTL, '--kubeconfig', str(tmp_path / 'config'), 'logs', '-f', '-l', 'app=web', '--all-containers']
    with serving(server), pipe_without_reader() as out:
        done = subprocess.run(argv, stdout=out, stderr=subprocess.PIPE, timeout=WITHIN_S, check=False)
    assert (done.returncode, done.stderr) == (141, b'')


def test_apply_finishes_after_its_terminal_has_closed(kctl, tmp_path):
    manifest = tmp_path / 'manifest'
    os.mkfifo(manifest)
    window = Window(os.environ)
    window.run([*KCTL, 'apply', '-f', str(manifest)])
    with manifest.open('w') as file:  # returns when the command reads the file
        command = command_in(window, 'apply')
        window.close()
        file.write(config_maps('hung-up', 3))
    assert wait_for_exit([command], WITHIN_S) == []
    assert len(names(kctl, 'hung-up')) == 3


def test_delete_does_not_wait_for_a_finalizer_after_its_terminal_has_closed(kctl):
    assert kctl('create', '-f', '-', stdin=config_maps('held', 1, finalizers=['example.com/hold'])).code == 0
    window = Window(os.environ)
    window.run([*KCTL, 'delete', 'configmap', 'held-0'])
    window.shows('deleted')
    command = command_in(window, 'delete')
    window.close()
    assert wait_for_exit([command], WITHIN_S) == []


@pytest.mark.parametrize(('prefix', 'code'), [((), 129), (('nohup',), -signal.SIGTERM)])
def test_a_hangup_interrupts_a_watch_unless_it_is_ignored(kctl, prefix, code):
    argv = [*HEEDING, *prefix, *KCTL, 'get', 'namespaces', '-w']
    with subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as command:
        assert b'NAME' in command.stdout.readline()
        command.send_signal(signal.SIGHUP)
        if prefix:
            assert kctl('create', 'namespace', 'after-the-hangup').code == 0
            assert any(b'after-the-hangup' in line for line in command.stdout)
            command.terminate()
        assert command.wait() == code


def test_the_tables_name_commands_that_exist():
    context = cli.make_context('kctl', [], resilient_parsing=True)
    for name in sorted(FINISH | ONLY_PRINT):
        command = cli
        for word in name.split():
            command = command.get_command(context, word)
            assert command is not None, name
