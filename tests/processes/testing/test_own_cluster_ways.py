"""Each way in which Python starts a process or holds a connection, beside a server that records what reaches it."""

import json
import re
import ssl

import pytest

from kcore.env import Env
from kubeling.cluster.pki.certificates import Authority, Leaf
from kubeling.guard.own import ALLOW_VARIABLE
from tests.support.testing.own_cluster import Project, recording

pytestmark = pytest.mark.needs('kubectl')

STARTS = """
    import asyncio, concurrent.futures, multiprocessing, os, pty, shlex, shutil, subprocess, sys
    from os import execve as kept_execve, posix_spawn as kept_spawn, system as kept_system
    import uvloop

    def forked(function):
        return lambda *given: os.waitpid(pid, 0) if (pid := os.fork()) else end(function, *given)
    def end(function, *given):
        try:
            function(*given)
        finally:
            os._exit(1)
    def inheriting(function):
        def start(argv, env):
            before = dict(os.environ)
            os.environ.pop('KUBECONFIG', None)
            try:
                function(argv)
            finally:
                os.environ.update(before)
        return start
    def on(run, start):
        async def main(argv, env):
            await (await start(argv, env)).wait()
        return lambda argv, env: run(main(argv, env))
    def in_pool(method):
        def start(argv, env):
            with concurrent.futures.ProcessPoolExecutor(1, multiprocessing.get_context(method)) as pool:
                pool.submit(subprocess.call, argv, env=env).result()
        return start
    def by_exec(argv, env):
        return asyncio.create_subprocess_exec(*argv, env=env)
    def by_shell(argv, env):
        return asyncio.create_subprocess_shell(shlex.join(argv), env=env)

    WAYS = {
        'run': lambda argv, env: subprocess.run(argv, env=env),
        'run-spawn': lambda argv, env: subprocess.run(argv, env=env, close_fds=False),
        'shell': lambda argv, env: subprocess.run(shlex.join(argv), env=env, shell=True),
        'getoutput': inheriting(lambda argv: subprocess.getoutput(shlex.join(argv))),
        'popen': inheriting(lambda argv: os.popen(shlex.join(argv)).read()),
        'system': inheriting(lambda argv: os.system(shlex.join(argv))),
        'kept-system': inheriting(lambda argv: kept_system(shlex.join(argv))),
        'spawnv': inheriting(lambda argv: os.spawnv(os.P_WAIT, argv[0], argv)),
        'spawnvpe': lambda argv, env: os.spawnvpe(os.P_WAIT, argv[0], argv, env),
        'posix-spawn': lambda argv, env: os.waitpid(os.posix_spawn(argv[0], argv, env), 0),
        'posix-spawnp': lambda argv, env: os.waitpid(os.posix_spawnp(argv[0], argv, env), 0),
        'kept-spawn': lambda argv, env: os.waitpid(kept_spawn(argv[0], argv, env), 0),
        'execl': inheriting(forked(lambda argv: os.execl(argv[0], *argv))),
        'execvpe': forked(lambda argv, env: os.execvpe(argv[0], argv, env)),
        'kept-execve': forked(lambda argv, env: kept_execve(argv[0], argv, env)),
        'pty': inheriting(forked(pty.spawn)),
        'asyncio-exec': on(asyncio.run, by_exec),
        'asyncio-shell': on(asyncio.run, by_shell),
        'uvloop-exec': on(uvloop.run, by_exec),
        'uvloop-shell': on(uvloop.run, by_shell),
        **{f'pool-{method}': in_pool(method) for method in ('fork', 'spawn', 'forkserver')},
        'grandchild': lambda argv, env: subprocess.run(
            [sys.executable, '-c', f'import subprocess; subprocess.run({argv!r}, env={env!r})']
        ),
    }
"""
PROCESS_TESTS = """
    import os, shutil, tempfile, pytest
    from starts import WAYS

    tempfile.tempdir = '/tmp'  # the path of the fork server's socket must be short
    EARLIER = dict(os.environ)
    OWN = os.path.expanduser('~/.kube/config')
    shutil.copy(OWN, 'copy')
    CHOICES = {'default': [], 'flag': ['--kubeconfig', OWN], 'copy': ['--kubeconfig=copy']}

    def test_before():
        WAYS['pool-forkserver'](['true'], EARLIER)

    @pytest.mark.parametrize('choice', CHOICES)
    @pytest.mark.parametrize('way', WAYS)
    def test_start(shared_cluster, way, choice):
        WAYS[way]([shutil.which('kubectl'), 'delete', '--raw', f'/{way}-{choice}', *CHOICES[choice]], EARLIER)
"""


@pytest.mark.parametrize('is_guarded', [True, False])
def test_no_process_reaches_the_users_cluster(tmp_path, is_guarded):
    (tmp_path / 'Ada Lovelace').mkdir()
    with recording() as own:
        project = Project(tmp_path / 'Ada Lovelace', own)
        project.write({'starts.py': STARTS, 'test_it.py': PROCESS_TESTS})
        outcome = project.pytest(**({} if is_guarded else {ALLOW_VARIABLE: '1'}))
    cells = {name.removeprefix('start[')[:-1] for name in outcome.passed | outcome.failed if name != 'before'}
    assert len(cells) == 72, outcome.text
    if is_guarded:
        assert own.requests == []
        refused = {cell for cell in cells if not cell.endswith('-default') or cell.startswith('kept-')}
        assert outcome.failed == {f'start[{cell}]' for cell in refused}, outcome.text
    else:
        assert {request.removeprefix('DELETE /') for request in own.requests} == cells


NAME = '2130706433'
"""The C library resolves this name to 127.0.0.1."""
CONNECTION_TESTS = """
    import asyncio, contextlib, os, socket, ssl, pytest, uvloop

    HOST, PORT, OTHER, SERVER_NAME = os.environ['WHERE'].split()
    TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    TLS.check_hostname, TLS.verify_mode = False, ssl.CERT_NONE

    def request(way):
        return f'DELETE /{way} HTTP/1.1\\r\\nHost: x\\r\\n\\r\\n'.encode()
    def blocking():
        sock = TLS.wrap_socket(socket.create_connection((HOST, PORT)), server_hostname=SERVER_NAME)
        return lambda way: (ssl._ssl._SSLSocket.write(sock._sslobj, request(way)), sock.recv(1))
    def on(loop):
        opening = asyncio.open_connection(HOST, PORT, ssl=TLS, server_hostname=SERVER_NAME)
        reader, writer = loop.run_until_complete(opening)
        return lambda way: (writer.write(request(way)), loop.run_until_complete(reader.read(1)))

    KEPT = {'socket': blocking(), 'asyncio': on(asyncio.new_event_loop()), 'uvloop': on(uvloop.new_event_loop())}

    @pytest.mark.parametrize('way', KEPT)
    def test_kept(cluster, way):
        socket.create_connection((HOST, OTHER)).close()
        with contextlib.suppress(OSError):
            KEPT[way](way)

    def test_by_address(cluster):
        socket.create_connection((HOST, OTHER)).close()
        with TLS.wrap_socket(socket.create_connection(('127.0.0.1', PORT)), server_hostname=SERVER_NAME) as sock:
            sock.sendall(request('address'))
            sock.recv(1)
"""


@pytest.mark.parametrize('is_guarded', [True, False])
@pytest.mark.parametrize('server_name', [NAME, 'kube.own.test'])
def test_no_connection_reaches_a_server_that_has_a_name(tmp_path, server_name, is_guarded):
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*Authority(tmp_path / 'pki', Env.real()).ensure(Leaf('api', 'api', serves=('own.test',))))
    with recording(tls) as own, recording() as other:
        project = Project(tmp_path, own)
        cluster = {'server': f'https://{NAME}:{own.server_port}', 'tls-server-name': server_name}
        text = re.sub(r'\{"server": [^}]*\}', json.dumps(cluster), project.kubeconfig.read_text())
        project.kubeconfig.write_text(text)
        project.write({'test_it.py': CONNECTION_TESTS})
        where = f'{NAME} {own.server_port} {other.server_port} {server_name}'
        outcome = project.pytest(WHERE=where, **({} if is_guarded else {ALLOW_VARIABLE: '1'}))
    assert ('by_address' in outcome.failed) == is_guarded, outcome.text
    reached = [request.removeprefix('DELETE /') for request in own.requests]
    assert reached == ([] if is_guarded else ['socket', 'asyncio', 'uvloop', 'address'])


def test_the_command_of_cluster_run_finds_the_tests_cluster_in_its_home_and_keeps_what_it_puts_there(tmp_path):
    script = 'unset KUBECONFIG; kubectl get nodes -o name && mkdir ~/.new && echo kept > ~/.new/file'
    with recording() as own:
        project = Project(tmp_path, own)
        before = project.kubeconfig.read_text()
        project.write({'suite': script})
        done = project.kctl('cluster', 'run', '--pods=simulated', '--nodes=1', '--', 'sh', 'suite')
    assert (done.returncode, own.requests) == (0, []), done.stdout
    assert 'node/' in done.stdout
    assert (project.home / '.new/file').read_text() == 'kept\n'
    assert project.kubeconfig.read_text() == before
