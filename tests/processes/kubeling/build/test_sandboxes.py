"""The builder chooses a sandbox that the machine allows, and says what that gives up."""

import fcntl
import os
import socket
import stat
from pathlib import Path

import psutil
import pytest

from knode.images.layers.removal import remove_tree
from kubeling.build import shared_memory
from tests.lab.live_files import open_files
from tests.support.builds import BOTH_SANDBOXES, ONE_ID
from tests.support.containers.refusals import AS_GVISOR, AS_PODMAN, AS_UBUNTU, WITH_MASKED_PROC, WITHOUT_PTRACE
from tests.support.hush import hushed


@pytest.mark.parametrize('machine', [AS_UBUNTU, AS_GVISOR], ids=['no mount', 'no openat2'])
def test_a_machine_without_namespaces_gets_tracing_and_one_warning(project, machine):
    del project.env['KUBELING_BUILD_IDS']
    project.prefix += machine
    project.write({'sub/a': 'a'})
    image = project.build('FROM base\nCOPY sub /t\nRUN cp /t/a /t/b\nRUN chown 7 /t/b')
    assert image.below('/t') == {'a': '0:0 644', 'b': '7:0 644'}
    assert project.log.count('Warning: RUN is traced and not isolated, because') == 1, project.log


@pytest.mark.needs('root', 'userns', 'mount')
@pytest.mark.parametrize(('machine', 'call'), [(AS_PODMAN, 'sethostname'), (WITH_MASKED_PROC, 'fsmount')])
def test_a_run_that_cannot_start_in_namespaces_is_traced_though_the_cache_has_seen_them_work(project, machine, call):
    del project.env['KUBELING_BUILD_IDS']
    project.build(f'FROM base\nRUN echo before {call}')
    assert 'traced' not in project.log
    project.prefix = (*machine, *project.prefix)
    project.build(f'FROM base\nRUN echo after {call}')
    assert 'RUN is traced and not isolated, because no container starts in namespaces: ' in project.log
    assert f'{call}: operation not permitted' in project.log.lower()


def test_a_machine_without_any_sandbox_copies_files_and_explains_why_nothing_runs(project):
    del project.env['KUBELING_BUILD_IDS']
    project.prefix += (*AS_UBUNTU, *WITHOUT_PTRACE)
    log = project.run(*project.words('FROM scratch\nCOPY Dockerfile /\nRUN true'), code=1)
    error, remedy = log.splitlines()[-2:]
    assert error.startswith('error: Dockerfile:3: RUN needs namespaces or ptrace, and has neither')
    assert remedy.startswith(('As root, this allows namespaces', 'See `kctl help containers`'))


def test_a_build_that_asks_for_namespaces_is_never_traced_instead(project):
    project.env['KUBELING_BUILD_IDS'] = 'single'
    project.prefix += AS_UBUNTU
    assert 'must be traced on this machine' in project.run(*project.words('FROM base\nRUN true'), code=1)


@pytest.mark.parametrize('ids', BOTH_SANDBOXES)
def test_only_a_command_with_the_machines_network_reaches_its_localhost(project, registry):
    with socket.create_server(('127.0.0.1', 0)) as listener:
        connect = f'python3 -c "import socket; socket.socket().connect({listener.getsockname()})"'
        text = f'FROM {registry.image("small-python")}\nRUN {connect}\nRUN --network=none {connect}'
        own = project.run(*project.words(text), code=1)
        log = project.run(*project.words(text), '--network', 'host', code=1)
    assert 'error: Dockerfile:2: the command failed with exit code 1' in own
    assert 'error: Dockerfile:3: the command failed with exit code 1' in log
    assert 'Connection refused' in own
    assert 'Connection refused' in log


@pytest.mark.parametrize('ids', [ONE_ID])
def test_with_one_id_a_command_and_its_tracer_have_none_of_the_machines_files(project):
    def status(pid, field):
        return Path(f'/proc/{pid}/status').read_text().partition(f'{field}:')[2].split()[0]

    with project.start(*project.words('FROM base\nRUN mkfifo /f; echo waiting; read line < /f')) as build:
        assert '  | waiting\n' in iter(build.stdout.readline, '')
        descendants = [process.pid for process in psutil.Process(build.pid).children(recursive=True)]
        [command] = [pid for pid in descendants if status(pid, 'TracerPid') != '0']
        tracer = status(command, 'TracerPid')
        for pid in (command, tracer):
            assert {name for name in os.listdir(f'/proc/{pid}/root') if not name.isdecimal()} == {'dev', 'proc', 'sys'}
        assert int(status(tracer, 'CapPrm'), 16) & ~int(status(command, 'CapPrm'), 16), 'so its memory is closed'
        build.terminate()


KILLED = """
FROM base
USER user
RUN --mount=type=cache,target=/c,uid=1000 --mount=type=secret,id=TOKEN \\
    touch /c/d/second || { mkdir /c/d; echo waiting; sleep 600; }
"""


def test_the_build_after_a_killed_one_removes_its_secret_and_can_write_to_its_cache_mount(project):
    project.env['TOKEN'] = secret = hushed('killed build')
    with project.start(*project.words(KILLED, '--secret', 'id=TOKEN')) as build:
        assert '  | waiting\n' in iter(build.stdout.readline, '')
        [step] = psutil.Process(build.pid).children()
        opened = map(Path, open_files(step.pid))
        [directory] = [path for path in opened if path.parent == shared_memory.PARENT]
        assert (directory / 'fs').read_text() == secret
        lock = os.open(directory, os.O_RDONLY)
        build.kill()
    fcntl.flock(lock, fcntl.LOCK_EX)
    os.close(lock)
    project.build(KILLED.replace('sleep 600', 'false'))
    assert not directory.exists()


def test_an_ordinary_user_exports_read_only_directories_twice(project):
    project.write({'top/closed/file': 'text'})
    out = project.folder / 'out'
    for _ in range(2):
        project.run(*project.words('FROM scratch\nCOPY --chmod=555 top /', '-o', str(out)))
    assert (out / 'closed/file').read_text() == 'text'
    assert stat.S_IMODE((out / 'closed').stat().st_mode) == 0o555
    remove_tree(out)
