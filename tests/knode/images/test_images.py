"""Images: what the node lists, and environments made of requirements."""

from __future__ import annotations

import asyncio
import dataclasses
import errno
import os
import shutil
import signal
import subprocess
import sys
import zipfile

import aiohttp
import pytest

from kcore.metrics import render
from kcore.sim import World as SimWorld
from kctl.testing.world import InlineDisk
from knode.images.catalogue import host_environment
from knode.images.collector import GcPolicy, ImageCollector, excess
from knode.images.environments import ENTRY_PY
from knode.images.store import ImageStore
from knode.node.errors import ImageError, InvalidImageName
from knode.pods.metrics import KubeletMetrics
from tests.support.waiting import WITHIN_S

WHEEL = {
    'demo.py': 'WORD = "hello"\n',
    'demo-1.0.dist-info/METADATA': 'Metadata-Version: 2.1\nName: demo\nVersion: 1.0\n',
    'demo-1.0.dist-info/WHEEL': 'Wheel-Version: 1.0\nGenerator: x\nRoot-Is-Purelib: true\nTag: py3-none-any\n',
    'demo-1.0.dist-info/RECORD': '',
}


@pytest.fixture
def store(env, tmp_path):
    return ImageStore(env, tmp_path / 'images')


@pytest.mark.e2e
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


@pytest.mark.parametrize(
    ('reference', 'error'), [('venv:requirements.txt', InvalidImageName), ('venv:/no/such', ImageError)]
)
def test_a_missing_requirements_file_is_an_error(store, reference, error):
    with pytest.raises(error):
        store.find(reference)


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


@pytest.mark.parametrize('name', ['host:/bin/sh', 'py://a.b:main'])
@pytest.mark.parametrize('suffix', [':1.2.3', f':v1@sha256:{"a" * 64}'])
def test_the_tag_that_a_chart_appends_to_a_program_is_ignored(store, name, suffix):
    assert store.find(name + suffix).entrypoint == store.find(name).entrypoint


def test_the_catalogue_is_listed_by_its_well_known_image_names(store):
    names = {n for image in store.listed() for n in image['names']}
    assert {'busybox', 'docker.io/library/nginx:latest', 'agnhost'} <= names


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
        [*image.entrypoint, *args], cwd=tmp_path,
        env={**host_environment(), 'POD_IP': address, 'HOSTNAME': 'p', 'WEB_ROOT': str(tmp_path)},
    )  # fmt: skip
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


# --- collecting what nobody uses

GIB = 1 << 30


@pytest.mark.parametrize(
    ('available', 'expected'),
    [(16 * GIB, 0), (15 * GIB, 5 * GIB), (5 * GIB, 15 * GIB), (0, 20 * GIB)],
    ids=['84 %', '85 %', '95 %', 'full'],
)
def test_images_are_removed_from_the_high_threshold_down_to_the_low_one(available, expected):
    assert excess(available, 100 * GIB, GcPolicy(85, 80, 120)) == expected
    assert excess(available, 100 * GIB, GcPolicy(100, 80, 120)) == 0


class Garbage:
    """An image collector in virtual time, with environments of 1 MiB each. `disk` is (available, capacity)."""

    def __init__(self, root, *names, maximum_age_s=0.0):
        self.world = SimWorld(1)
        self.env = dataclasses.replace(self.world.host('n').env, disk=InlineDisk())
        self.store = ImageStore(self.env, root)
        for name in names:
            (root / name).mkdir()
            (root / name / 'ready').touch()
            (root / name / 'data').write_bytes(b'x' * (1 << 20))
        self.in_use, self.said, self.metrics = set(), [], KubeletMetrics()
        self.collector = ImageCollector(
            self.env, self.store, GcPolicy(85, 80, 120, maximum_age_s), in_use=lambda: self.in_use,
            metrics=self.metrics, warn=lambda reason, text: self.said.append((reason, text)),
        )  # fmt: skip

    def full(self, missing):
        """Make the disk so full that `missing` bytes must be freed to reach the low threshold."""
        self.collector.disk = lambda root: (20 * GIB - missing, 100 * GIB)


def test_the_least_recently_used_images_are_removed_until_there_is_room(tmp_path):
    g = Garbage(tmp_path, 'a', 'b', 'c', 'd')

    async def script():
        assert set(g.store.environments.built()) == {'a', 'b', 'c', 'd'}
        g.in_use = {'venv://d'}
        for name in ('c', 'a', 'b'):
            await asyncio.sleep(10)
            g.store.touch(f'venv://{name}')
        await asyncio.sleep(125)
        assert await g.collector.free(1 << 20) >= 1 << 20

    g.world.run(script())
    assert set(g.store.environments.built()) == {'a', 'b', 'd'}
    assert 'kubelet_image_garbage_collected_total{reason="space"} 1.0' in render(g.metrics.registry).decode()


def test_a_recently_used_image_stays_and_the_node_reports_the_shortfall(tmp_path):
    g = Garbage(tmp_path, 'a', 'b')

    async def script():
        await g.collector.free(0)
        await asyncio.sleep(100)
        g.store.touch('venv://b')
        await asyncio.sleep(30)
        g.full(15 * GIB)
        await g.collector.look()

    g.world.run(script())
    assert set(g.store.environments.built()) == {'b'}
    [(reason, text)] = g.said
    assert reason == 'FreeDiskSpaceFailed'
    assert text.startswith(f'Failed to garbage collect required amount of images. Attempted to free {15 * GIB} bytes,')


def test_an_image_past_the_maximum_age_is_removed_although_there_is_room(tmp_path):
    g = Garbage(tmp_path, 'a', 'b', maximum_age_s=1000)
    g.full(-50 * GIB)
    left = []

    async def script():
        g.in_use = {'venv://b'}
        for pause in (999, 1, 1):
            await g.collector.look()
            left.append(set(g.store.environments.built()))
            await asyncio.sleep(pause)
        await g.collector.look()

    g.world.run(script())
    assert left == [{'a', 'b'}] * 3
    assert set(g.store.environments.built()) == {'b'}
    assert 'kubelet_image_garbage_collected_total{reason="age"} 1.0' in render(g.metrics.registry).decode()


def test_repeated_failures_of_image_collection_emit_their_own_event(tmp_path):
    g = Garbage(tmp_path, 'a')
    g.in_use = {'venv://a'}
    looks = []

    async def script():
        for disk in ((5, 100), (5, 100), (90, 100), (0, 0), (0, 0)):
            g.collector.disk = lambda root, disk=disk: tuple(n * GIB for n in disk)
            await g.collector.look()
            looks.append([reason for reason, _ in g.said])
            g.said.clear()

    g.world.run(script())
    assert looks == [
        ['FreeDiskSpaceFailed'], ['FreeDiskSpaceFailed', 'ImageGCFailed'], [], ['InvalidDiskCapacity'],
        ['InvalidDiskCapacity', 'ImageGCFailed'],
    ]  # fmt: skip


def test_an_image_that_cannot_be_removed_is_reported_and_retried_and_the_others_are_removed(tmp_path, monkeypatch):
    g = Garbage(tmp_path, 'a', 'b')
    rmtree = shutil.rmtree

    def fails(path, *rest):
        if path.name == 'a':
            raise PermissionError(errno.EACCES, 'Permission denied', str(path))
        rmtree(path, *rest)

    async def script():
        await g.collector.free(0)
        await asyncio.sleep(200)
        g.full(15 * GIB)
        await g.collector.look()
        await g.collector.look()
        monkeypatch.setattr('knode.images.environments.shutil.rmtree', rmtree)
        assert await g.collector.free() >= 1 << 20

    monkeypatch.setattr('knode.images.environments.shutil.rmtree', fails)
    g.world.run(script())
    [(reason, text)] = g.said
    assert reason == 'ImageGCFailed'
    assert text.endswith(f'with errors in image deletion: [venv://a: {tmp_path}/a: permission denied]')
    assert not list(tmp_path.iterdir())


def test_a_full_disk_without_collectable_images_emits_no_image_event(tmp_path):
    g = Garbage(tmp_path)
    g.full(20 * GIB)
    g.world.run(g.collector.look())
    assert g.said == []


def test_an_image_that_a_pod_takes_during_a_collection_stays(tmp_path):
    g = Garbage(tmp_path, 'a', 'b')
    remove = g.store.remove

    async def slowly(image):
        g.in_use = {'venv://b'}
        return await remove(image)

    async def script():
        await g.collector.free(0)
        await asyncio.sleep(200)
        await g.collector.free()

    g.store.remove = slowly
    g.world.run(script())
    assert set(g.store.environments.built()) == {'b'}
