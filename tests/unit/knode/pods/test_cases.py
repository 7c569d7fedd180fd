"""A strict run fails for a container that has relied on something that only Kubeling gives it, and for no other."""

import base64
import os
from dataclasses import replace
from types import SimpleNamespace

import pytest

from kcore.contracts.programs import HELLO
from knode.pods.volumes import overfull
from tests.support.knode.gaps import NodeGaps, assert_reported
from tests.support.knode.pods.starting import IMAGE, PROGRAM, ROOT, SIMULATED, TRACED, start  # noqa: F401 — fixture

MI = 1 << 20


@pytest.fixture
def gaps(tmp_path):
    return NodeGaps(tmp_path)


@pytest.fixture
def run(start, gaps):  # noqa: F811 — fixture
    async def run(container=None, *, node=None, **more):
        started = await start(container, node={'record_case': gaps.recorder.record_case, **(node or {})}, **more)
        assert started.spec, started.refusal
        return started

    return run


@pytest.mark.parametrize(
    ('image', 'can', 'words'),
    [
        (PROGRAM, ROOT, 'is a host program'),
        (replace(PROGRAM, reference='py://app:main'), TRACED, 'is a host program'),
        (replace(PROGRAM, reference='venv:/requirements.txt'), ROOT, 'is a host program'),
        (replace(PROGRAM, reference=HELLO), ROOT, ''),
        (PROGRAM, SIMULATED, ''),
        (IMAGE, ROOT, ''),
    ],
)
async def test_a_host_program_is_a_gap_unless_it_is_our_example(run, gaps, image, can, words):
    await run(image=image, can=can)
    assert_reported(gaps, words)


@pytest.mark.parametrize(('value', 'words'), [(b'\xa5\xab', 'is not UTF-8'), ('Grüße'.encode(), '')])
async def test_a_variable_that_is_not_utf8_is_a_gap(run, gaps, value, words):
    async def read(*_):
        return {'data': {'KEY': base64.b64encode(value).decode()}}

    objects = SimpleNamespace(read=read, services=lambda namespace, own_network: ())
    await run({'envFrom': [{'secretRef': {'name': 's'}}]}, node={'objects': objects})
    assert_reported(gaps, words)


@pytest.mark.parametrize(('limit', 'words'), [(100, '--pod-pids-limit'), (0, '')])
async def test_a_limit_of_processes_without_cgroups_is_a_gap(run, gaps, limit, words):
    await run(node={'pod_pids': limit})
    assert_reported(gaps, words)


@pytest.mark.parametrize(
    ('mounts', 'file', 'words'),
    [
        ([{'mountPath': '/db'}], 'data/table', 'below a VOLUME'),
        ([{'mountPath': '/db/', 'subPath': 'mine'}], 'mine/data/table', 'below a VOLUME'),
        ([{'mountPath': '/db'}], 'other/table', ''),
        ([{'mountPath': '/db/data'}], 'data/table', ''),
        ([{'mountPath': '/db/data', 'subPath': 'data'}, {'mountPath': '/db'}], 'data/table', ''),
        ([{'mountPath': '/d'}], 'data/table', ''),
    ],
)
async def test_files_that_containerd_would_hide_under_a_volume_of_the_image_are_a_gap(run, gaps, mounts, file, words):
    container = {'volumeMounts': [{'name': 'v', **mount} for mount in mounts]}
    given = {'image': replace(IMAGE, volumes=('/db/data',)), 'pod': {'volumes': [{'name': 'v', 'emptyDir': {}}]}}
    volume = (await run(container, **given)).state.paths.volumes / 'v'
    assert_reported(gaps, '')
    (volume / 'data').mkdir(exist_ok=True)  # the tracer creates it
    (volume / file).parent.mkdir(parents=True, exist_ok=True)
    (volume / file).touch()
    await run(container, attempt=1, **given)
    assert_reported(gaps, words)


@pytest.mark.parametrize(
    ('can', 'path', 'size', 'words'),
    [
        (TRACED, '.shm', 65 * MI, 'more than 64 MiB'),
        (TRACED, '.shm', 63 * MI, ''),
        (TRACED, 'volumes/memory', 2 * MI, 'more than its sizeLimit'),
        (TRACED, 'volumes/memory', MI // 2, ''),
        (TRACED, 'volumes/disk', 2 * MI, ''),
        (ROOT, 'volumes/memory', 2 * MI, ''),
    ],
)
async def test_a_traced_pod_with_more_files_in_memory_than_a_tmpfs_takes_is_a_gap(run, gaps, *, can, path, size, words):
    media = {'memory': 'Memory', 'disk': ''}
    volumes = [{'name': name, 'emptyDir': {'medium': medium, 'sizeLimit': '1Mi'}} for name, medium in media.items()]
    started = await run(can=can, pod={'volumes': volumes})
    file = started.state.paths.root / path / 'file'
    with file.open('wb') as opened:
        os.posix_fallocate(opened.fileno(), 0, size)
    await overfull.record_overfull(started.host, started.state)
    file.unlink()
    assert_reported(gaps, words)
