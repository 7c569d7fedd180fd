"""A user's project and home folder, beside a server that stands for the user's own cluster and records requests."""

import json
import os
import re
import shlex
import ssl
import subprocess
import sys
import textwrap
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from kubeling.cluster.access.environment import CLUSTER_VARIABLES
from kubeling.guard.variables import without_guard
from tests.lab.localcluster import OFFLINE
from tests.support.paths import ROOT

ANSWER = b'{"major": "1", "minor": "34", "gitVersion": "v1.34.0", "kind": "ConfigMap", "apiVersion": "v1"}'


class Recorder(ThreadingHTTPServer):
    def __init__(self, tls: ssl.SSLContext | None) -> None:
        super().__init__(('127.0.0.1', 0), _Handler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        self.requests: list[str] = []
        self.url = f'http://127.0.0.1:{self.server_port}'

    def handle_error(self, request, client_address) -> None:
        if not isinstance(sys.exception(), OSError):  # the guard cuts connections
            super().handle_error(request, client_address)


class _Handler(BaseHTTPRequestHandler):
    protocol_version = 'HTTP/1.1'

    def answer(self) -> None:
        self.server.requests.append(f'{self.command} {self.path}')
        self.rfile.read(int(self.headers.get('Content-Length', 0)))
        self.send_response(200)
        self.send_header('Content-Type', 'application/json')
        self.send_header('Content-Length', str(len(ANSWER)))
        self.end_headers()
        self.wfile.write(ANSWER)

    do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = answer

    def log_message(self, *_) -> None:
        pass


@contextmanager
def recording(tls: ssl.SSLContext | None = None) -> Iterator[Recorder]:
    with Recorder(tls) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()


def write_kubeconfig(path: Path, *servers: str) -> Path:
    """Write a kubeconfig whose current context has the first of these servers."""
    document = {
        'apiVersion': 'v1',
        'kind': 'Config',
        'current-context': 'work',
        'clusters': [{'name': f'work-{n}', 'cluster': {'server': server}} for n, server in enumerate(servers)],
        'users': [{'name': 'me', 'user': {'token': 'of-the-user'}}],
        'contexts': [{'name': 'work', 'context': {'cluster': 'work-0', 'user': 'me'}}],
    }
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps(document))
    return path


class Project:
    def __init__(self, folder: Path, own: Recorder) -> None:
        self.own = own
        self.folder = folder / 'project'
        self.home = folder / 'home'
        self.temporary = folder / 'tmp'
        self.folder.mkdir()
        self.temporary.mkdir()
        self.kubeconfig = write_kubeconfig(self.home / '.kube/config', own.url)
        # A shared cluster of this worker has set the variables that select a cluster.
        inherited = {name: value for name, value in without_guard(os.environ).items() if name not in CLUSTER_VARIABLES}
        self.env = {name: value for name, value in inherited.items() if not name.startswith('PYTEST_')} | OFFLINE
        self.env |= {'PYTEST_DISABLE_PLUGIN_AUTOLOAD': '1', 'PYTHONPATH': str(ROOT)}
        self.env |= {'HOME': str(self.home), 'TMPDIR': str(self.temporary)}

    def write(self, files: dict[str, str]) -> None:
        for name, text in files.items():
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_text(textwrap.dedent(text))

    def python(self, *words: str, **variables: str) -> subprocess.CompletedProcess[str]:
        argv = [sys.executable, '-P', *words]
        output = {'stdout': subprocess.PIPE, 'stderr': subprocess.STDOUT}
        return subprocess.run(argv, cwd=self.folder, env=self.env | variables, text=True, check=False, **output)

    def kctl(self, *words: str, **variables: str) -> subprocess.CompletedProcess[str]:
        return self.python('-m', 'kctl', *words, **variables)

    def started(self, *words: str) -> subprocess.Popen[bytes]:
        return subprocess.Popen(
            [sys.executable, '-P', *words], cwd=self.folder, env=self.env, stdout=subprocess.DEVNULL
        )

    def pytest(self, words: str = '', **variables: str) -> Outcome:
        plugin = ('-p', 'kubeling.pytest_plugin')
        return Outcome(self.python('-m', 'pytest', *plugin, '-v', '--tb=short', *shlex.split(words), **variables))


class Outcome:
    """The result of a pytest run."""

    def __init__(self, done: subprocess.CompletedProcess[str]) -> None:
        self.code = done.returncode
        self.text = done.stdout
        verdicts = re.findall(r'(?m)^\S+::test_(\S+) (PASSED|FAILED|ERROR)', self.text)
        self.failed = {name for name, verdict in verdicts if verdict != 'PASSED'}
        self.passed = {name for name, _ in verdicts} - self.failed

    def report(self, name: str) -> str:
        """What is printed for a failed test."""
        pattern = rf'(?s)\n_+ (?:ERROR at \w+ of )?test_{re.escape(name)} _+\n(.*?)(?=\n_+ \w|\n={{3}})'
        return '\n'.join(re.findall(pattern, self.text))


def remove_clients_keys(temporary: Path) -> None:
    """Remove the copies of a kubeconfig's key that pykube-ng always leaves, and other clients when they are killed."""
    for file in (*temporary.glob('pykube-ng.*'), *temporary.glob('tmp????????')):
        if file.is_file():
            file.unlink()


@pytest.fixture
def project(tmp_path: Path) -> Iterator[Project]:
    with recording() as own:
        made = Project(tmp_path, own)
        yield made
    remove_clients_keys(made.temporary)
