"""`venv:` images: Python environments that a node builds from requirements."""

import asyncio
import os
import signal
import subprocess
import sys
import zipfile

import aiohttp
import pytest

from knode.images.catalogue import host_environment
from knode.images.environments import ENTRY_PY
from knode.images.store import ImageStore
from knode.node.errors import ImageError
from tests.lab.waiting import WITHIN_S

WHEEL = {
    'demo.py': 'WORD = "hello"\n',
    'demo-1.0.dist-info/METADATA': 'Metadata-Version: 2.1\nName: demo\nVersion: 1.0\n',
    'demo-1.0.dist-info/WHEEL': 'Wheel-Version: 1.0\nGenerator: x\nRoot-Is-Purelib: true\nTag: py3-none-any\n',
    'demo-1.0.dist-info/RECORD': '',
}


@pytest.fixture
def store(env, tmp_path):
    return ImageStore(env, tmp_path / 'images')


async def test_an_environment_is_built_once_and_has_what_was_required(store, tmp_path):
    with zipfile.ZipFile(tmp_path / 'demo-1.0-py3-none-any.whl', 'w') as wheel:
        for name, text in WHEEL.items():
            wheel.writestr(name, text)
    (tmp_path / 'requirements.txt').write_text(f'{tmp_path}/demo-1.0-py3-none-any.whl\n')
    reference = f'venv:{tmp_path}/requirements.txt'
    assert store.find(reference) is None
    assert store.pull(reference) is store.pull(reference)
    await store.pull(reference).task
    image = store.find(reference)
    run = [*image.entrypoint, '-c', 'import demo; print(demo.WORD)']
    process = await asyncio.create_subprocess_exec(*run, stdout=subprocess.PIPE)
    assert (await process.communicate())[0] == b'hello\n'
    assert image.env['PATH'].startswith(image.env['VIRTUAL_ENV'])
    assert image.size_bytes > 10_000
    assert {'names': [image.id], 'sizeBytes': image.size_bytes} in store.listed()
    (tmp_path / 'requirements.txt').write_text('./none-1.0-py3-none-any.whl\n')
    assert store.find(reference) is None
    with pytest.raises(ImageError, match=r'pip: exit code 1: ERROR: .*none-1\.0-py3-none-any\.whl'):
        await store.pull(reference).task
    assert store.find(reference) is None


@pytest.fixture
def build_by(tmp_path, monkeypatch):
    """Replaces pip by a shell script, and returns an image name."""

    def use(script):
        monkeypatch.setattr(
            'knode.images.environments._commands', lambda _, home: [['sh', '-c', f'mkdir {home}; {script}']]
        )
        (tmp_path / 'requirements.txt').touch()
        return f'venv:{tmp_path}/requirements.txt'

    return use


@pytest.mark.needs('root')
async def test_a_build_has_only_the_given_capabilities(store, tmp_path, build_by):
    reference = build_by(f'grep CapEff /proc/self/status > {tmp_path}/log')
    await store.pull(reference, capabilities=(0, 1)).task
    assert int((tmp_path / 'log').read_text().split()[1], 16) == 0b11


async def test_a_build_does_not_see_the_settings_of_the_agent(store, tmp_path, build_by, monkeypatch):
    monkeypatch.setenv('KUBELING_JOIN_TOKEN', 'token')
    monkeypatch.setenv('PIP_NO_INDEX', '1')
    await store.pull(build_by(f'echo "$KUBELING_JOIN_TOKEN,$PIP_NO_INDEX" > {tmp_path}/log')).task
    assert (tmp_path / 'log').read_text() == ',1\n'


async def test_a_failed_build_reports_its_last_message_with_the_lines_that_continue_it(store, build_by):
    reference = build_by(r'printf "warning\nERROR: bad\n    a b\n      ^ (line 1)\n" >&2; exit 1')
    with pytest.raises(ImageError, match=r'exit code 1: ERROR: bad a b \^ \(line 1\)$'):
        await store.pull(reference).task


async def test_nodes_share_one_build_and_the_last_of_them_removes_it(env, tmp_path, build_by):
    reference = build_by(f'echo built >> {tmp_path}/log')
    a, b = (ImageStore(env, tmp_path / name, shared=tmp_path / 'shared') for name in 'ab')
    first, second = await asyncio.gather(a.pull(reference).task, b.pull(reference).task)
    assert (first, (tmp_path / 'log').read_text()) == (second, 'built\n')
    assert a.find(f'{reference}:1.2.3').id == first.id
    assert await a.remove(*a.kept()) == 0
    assert (a.find(reference), b.find(reference)) == (None, second)
    await b.remove(*b.kept())
    assert not os.path.exists(first.env['VIRTUAL_ENV'])


async def test_a_build_without_waiters_ends_with_its_processes_and_files(store, tmp_path, build_by):
    os.mkfifo(tmp_path / 'alive')
    pull = store.pull(build_by(f'sleep 999 > {tmp_path}/alive & wait'))
    with await asyncio.to_thread(open, tmp_path / 'alive') as alive:
        pull.release()
        assert await asyncio.to_thread(alive.read) == ''
    await asyncio.wait([pull.task])
    assert os.listdir(store.directory / 'environments') == ['lock']


@pytest.mark.parametrize(
    ('args', 'runs'),
    [
        *((args, 'python') for args in (['-m', 'script'], ['script.py'], ['plain'], ['./marked'], ['package'])),
        *((args, 'command') for args in (['tool'], ['bin/tool'], ['/bin/sh', '-c', 'tool'])),
    ],
)
def test_args_of_an_environment_are_a_command_or_arguments_of_its_python(tmp_path, args, runs):
    files = dict.fromkeys(('script.py', 'plain', 'package/__main__.py', 'tool/data'), 'print("python")')
    files |= {'marked': '#!/other/python\nprint("python")', 'bin/tool': '#!/bin/sh\necho command'}
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o755)
    argv = [sys.executable, '-I', '-S', ENTRY_PY, *args]
    assert subprocess.check_output(argv, cwd=tmp_path, env={'PATH': f'{tmp_path}/bin'}, text=True) == f'{runs}\n'


@pytest.mark.parametrize(
    ('reference', 'args', 'port', 'says'),
    [
        ('hashicorp/http-echo:1.0', ['-text=hello', '-listen=:5679'], 5679, 'hello\n'),
        ('gcr.io/google-samples/hello-app:1.0', [], 8080, 'Hello, world!\nVersion: 1.0.0\nHostname: p\n'),
        ('nginxinc/nginx-unprivileged', [], 8080, 'my page'),
        ('registry.k8s.io/e2e-test-images/agnhost:2.53', ['netexec'], 8080, 'NOW: '),
        ('registry.k8s.io/e2e-test-images/agnhost:2.53', ['serve-hostname', '--port=8081'], 8081, 'p'),
    ],
)
async def test_a_stand_in_server_answers_like_the_real_image(store, env, tmp_path, *, reference, args, port, says):
    (tmp_path / 'index.html').write_text('my page')
    address = f'127.{os.getpid() % 200 + 2}.7.{port % 200 + 2}'
    image = store.find(reference)
    process = await env.processes.spawn(
        [*image.entrypoint, *args],
        cwd=tmp_path,
        env={**host_environment(), 'POD_IP': address, 'HOSTNAME': 'p', 'WEB_ROOT': str(tmp_path)},
    )
    try:
        async with asyncio.timeout(WITHIN_S), aiohttp.ClientSession() as http:
            while True:
                try:
                    async with http.get(f'http://{address}:{port}/') as answer:
                        assert (await answer.text()).startswith(says)
                        break
                except aiohttp.ClientError:
                    await asyncio.sleep(0.05)
    finally:
        process.signal(signal.SIGTERM)
        assert await process.wait() == 0


def test_a_stand_in_server_exits_on_a_signal_even_if_its_main_thread_is_blocked():
    code = (
        'import os, signal, threading; from knode.standins.ending import end_at; end_at(signal.SIGTERM);'
        'held = threading.Lock(); held.acquire();'
        'signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM});'  # so another thread gets it, as it were too early
        'os.kill(os.getpid(), signal.SIGTERM); held.acquire()'
    )
    assert subprocess.run([sys.executable, '-c', code], check=False, timeout=60).returncode == 0
