"""Static pods: what a manifest becomes, and how its directory is followed."""

import asyncio
import errno
from datetime import UTC, datetime

import pytest
import yaml

from kclient.release import Release
from kcore.features.gates import gates_of
from knode.pods.static.manifest import (
    MANIFEST_BYTES_MAX,
    ManifestError,
    check_references,
    is_mirror,
    is_static,
    mirror_of,
    static_pod,
)
from knode.pods.static.source import StaticSource
from tests.lab.waiting import WITHIN_S
from tests.support.damage import unreadable

NOW = datetime(2026, 1, 2, tzinfo=UTC)
WEB = b"""
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  containers: [{name: c, image: busybox}]
"""


def test_a_manifest_becomes_a_pod_of_its_node():
    pod = static_pod(WEB, '/m/web.yaml', 'Node-1', NOW)
    meta = pod['metadata']
    assert (meta['name'], meta['namespace'], meta['labels']) == ('web-node-1', 'default', {'app': 'web'})
    assert meta['annotations'] == {
        'kubernetes.io/config.hash': meta['uid'],
        'kubernetes.io/config.seen': '2026-01-02T00:00:00Z',
        'kubernetes.io/config.source': 'file',
    }
    assert pod['spec']['nodeName'] == 'Node-1'
    assert {'operator': 'Exists', 'effect': 'NoExecute'} in pod['spec']['tolerations']
    assert is_static(pod)


def test_the_uid_changes_with_the_manifest_its_file_and_its_node_and_with_nothing_else():
    uid = static_pod(WEB, '/m/a', 'n', NOW)['metadata']['uid']
    assert uid == static_pod(WEB + b'# a comment', '/m/a', 'n', NOW.replace(year=2027))['metadata']['uid']
    others = [(WEB.replace(b'busybox', b'nginx'), '/m/a', 'n'), (WEB, '/m/b', 'n'), (WEB, '/m/a', 'other')]
    assert len({uid, *(static_pod(*o, NOW)['metadata']['uid'] for o in others)}) == 4


def test_a_mirror_names_the_pod_it_shows_and_belongs_to_the_node():
    pod = static_pod(WEB, '/m/web.yaml', 'n', NOW)
    mirror = mirror_of(pod, {'metadata': {'name': 'n', 'uid': 'node-uid'}})
    assert mirror['metadata']['annotations']['kubernetes.io/config.mirror'] == pod['metadata']['uid']
    assert 'uid' not in mirror['metadata']
    assert mirror['metadata']['ownerReferences'] == [
        {'apiVersion': 'v1', 'kind': 'Node', 'name': 'n', 'uid': 'node-uid', 'controller': True}
    ]
    assert is_mirror(mirror)
    assert not is_static(mirror)


@pytest.mark.parametrize(
    ('manifest', 'complaint'),
    [
        (b'[', 'neither YAML nor JSON'),
        (b'metadata: web', 'metadata: must be a map'),
        (WEB + b'  tolerations: 1', 'spec.tolerations: must be a list'),
        (b'3', 'no object'),
        (WEB.replace(b'Pod', b'Service'), 'not a Pod of v1'),
        (WEB.replace(b'web,', b'"../up",'), 'no name of a pod'),
        (WEB.replace(b'image: busybox', b'x: y'), 'a name and an image'),
        (WEB.replace(b'name: c', b'name: ../c'), 'a name and an image'),
        (b'{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "x"}}', 'spec.containers'),
    ],
)
def test_a_manifest_that_is_no_valid_pod_is_refused(manifest, complaint):
    with pytest.raises(ManifestError, match=complaint):
        static_pod(manifest, '/m/x', 'n', NOW)


class Told:
    def __init__(self) -> None:
        self.names: list[str] = []
        self.events: list[tuple[str, str]] = []
        self._changed = asyncio.Event()

    def warn(self, reason, message) -> None:
        self.events.append((reason, message))

    def __call__(self, pods, is_complete) -> None:
        self.is_complete = is_complete
        self.names = sorted(p['metadata']['name'] for p in pods)
        self._changed.set()

    async def next(self) -> list[str]:
        async with asyncio.timeout(WITHIN_S):
            await self._changed.wait()
        self._changed.clear()
        return self.names


async def test_static_pods_follow_changes_of_their_directory(env, tmp_path):
    told = Told()
    async with asyncio.TaskGroup() as group:
        following = group.create_task(StaticSource(env, tmp_path, 'n', told, told.warn).run())
        assert await told.next() == []
        (tmp_path / '.hidden').write_bytes(WEB)
        (tmp_path / 'web.yaml').write_bytes(WEB)
        assert await told.next() == ['web-n']
        (tmp_path / 'other.json').write_bytes(WEB.replace(b'name: web', b'name: other'))
        assert await told.next() == ['other-n', 'web-n']
        (tmp_path / 'web.yaml').unlink()
        assert await told.next() == ['other-n']
        following.cancel()


async def test_a_file_that_is_being_written_keeps_its_pod(env, tmp_path):
    told = Told()
    (tmp_path / 'web.yaml').write_bytes(WEB)
    async with asyncio.TaskGroup() as group:
        following = group.create_task(StaticSource(env, tmp_path, 'n', told, told.warn).run())
        assert await told.next() == ['web-n']
        (tmp_path / 'web.yaml').write_bytes(WEB[:40])
        (tmp_path / 'z.yaml').write_bytes(WEB.replace(b'name: web', b'name: z'))
        assert await told.next() == ['web-n', 'z-n']
        following.cancel()


async def test_the_pods_are_incomplete_while_a_file_has_never_been_readable(env, tmp_path, monkeypatch):
    def failing(self, path, bytes_max):
        raise OSError(errno.EIO, 'Input/output error')

    told = Told()
    (tmp_path / 'web.yaml').write_bytes(WEB)
    async with asyncio.TaskGroup() as group:
        with monkeypatch.context() as patch:
            patch.setattr(type(env.disk), 'read', failing)
            following = group.create_task(StaticSource(env, tmp_path, 'n', told, told.warn).run())
            assert (await told.next(), told.is_complete) == ([], False)
        (tmp_path / 'web.yaml').write_bytes(WEB)
        assert (await told.next(), told.is_complete) == (['web-n'], True)
        following.cancel()


async def test_a_pod_stays_while_its_file_cannot_be_looked_at(env, tmp_path, monkeypatch):
    told = Told()
    (tmp_path / 'web.yaml').write_bytes(WEB)
    async with asyncio.TaskGroup() as group:
        following = group.create_task(StaticSource(env, tmp_path, 'n', told, told.warn).run())
        assert await told.next() == ['web-n']
        with unreadable(tmp_path / 'web.yaml'):
            (tmp_path / 'other.yaml').write_bytes(WEB.replace(b'web', b'other'))
            assert sorted(await told.next()) == ['other-n', 'web-n']
        following.cancel()


async def test_an_ignored_file_is_reported_once_as_an_event(env, tmp_path):
    told = Told()
    (tmp_path / 'big.yaml').write_bytes(WEB.ljust(MANIFEST_BYTES_MAX + 1))
    async with asyncio.TaskGroup() as group:
        following = group.create_task(StaticSource(env, tmp_path, 'n', told, told.warn).run())
        assert await told.next() == []
        (tmp_path / 'web.yaml').write_bytes(WEB)
        assert await told.next() == ['web-n']
        following.cancel()
    message = f'Ignoring {tmp_path}/big.yaml: {tmp_path}/big.yaml is larger than 10 MiB'
    assert told.events == [('StaticPodIgnored', message)]


def test_a_manifest_is_read_as_kubectl_reads_it():
    pod = static_pod(WEB.replace(b'busybox', b'busybox, args: [12:30:45, =, 2026-01-02]'), '/m/x', 'n', NOW)
    assert pod['spec']['containers'][0]['args'] == ['12:30:45', '=', '2026-01-02']


@pytest.mark.parametrize(
    ('spec', 'error'),
    [
        ({'serviceAccountName': 'a'}, 'may not reference serviceaccounts'),
        ({'imagePullSecrets': [{'name': 's'}]}, 'may not reference secrets'),
        ({'initContainers': [{'envFrom': [{'configMapRef': {'name': 'm'}}]}]}, 'may not reference configmaps'),
        ({'volumes': [{'projected': {'sources': [{'clusterTrustBundle': {'name': 'b'}}]}}]}, 'clustertrustbundles'),
        ({'volumes': ['text']}, 'malformed'),
    ],
)
def test_a_reference_to_an_api_object_is_found_in_a_manifest(spec, error):
    with pytest.raises(ManifestError, match=error):
        check_references({'spec': spec})


@pytest.mark.parametrize(('minor', 'names'), [('1.33', ['bad-n', 'web-n']), ('1.34', ['web-n'])])
async def test_a_static_pod_that_refers_to_an_api_object_is_ignored(env, tmp_path, minor, names):
    told = Told()
    release = Release()
    bad = yaml.safe_load(WEB.replace(b'name: web', b'name: bad'))
    release.set(gates_of(minor))
    bad['spec']['serviceAccountName'] = 'a'
    (tmp_path / 'bad.yaml').write_text(yaml.safe_dump(bad))
    (tmp_path / 'web.yaml').write_bytes(WEB)
    async with asyncio.TaskGroup() as group:
        following = group.create_task(StaticSource(env, tmp_path, 'n', told, told.warn, release=release).run())
        assert await told.next() == names
        following.cancel()
    assert len(told.events) == 2 - len(names)


@pytest.mark.parametrize(
    ('spec', 'complaint'),
    [
        ('containers: {name: c, image: i}', 'there has to be one'),
        ('containers: []', 'there has to be one'),
        ('containers: [c]', 'each needs a name and an image'),
        ('containers: [{name: c}]', 'each needs a name and an image'),
        ('containers: [{name: ../c, image: i}]', 'each needs a name and an image'),
        ('containers: [{name: c, image: i}], initContainers: [{image: i}]', 'each needs a name and an image'),
        ('containers: [{name: c, image: i}], initContainers: [{name: c, image: i}]', "'c' twice"),
        ('containers: [{name: c, image: i}], ephemeralContainers: [{name: d}]', 'not in a static pod'),
    ],
)
def test_each_container_of_a_manifest_needs_an_image_and_a_name_of_its_own(spec, complaint):
    text = f'{{apiVersion: v1, kind: Pod, metadata: {{name: p}}, spec: {{{spec}}}}}'
    with pytest.raises(ManifestError, match=complaint):
        static_pod(text.encode(), 'p.yaml', 'n1', NOW)


async def test_a_directory_among_the_manifests_is_passed_over_in_silence(env, tmp_path):
    told = Told()
    (tmp_path / 'folder').mkdir()
    (tmp_path / 'web.yaml').write_bytes(WEB)
    async with asyncio.TaskGroup() as group:
        following = group.create_task(StaticSource(env, tmp_path, 'n', told, told.warn).run())
        assert (await told.next(), told.is_complete, told.events) == (['web-n'], True, [])
        following.cancel()


async def test_a_file_that_is_no_manifest_leaves_no_doubt_about_the_pods(env, tmp_path):
    told = Told()
    (tmp_path / 'notes.txt').write_text('no manifest')
    async with asyncio.TaskGroup() as group:
        following = group.create_task(StaticSource(env, tmp_path, 'n', told, told.warn).run())
        assert (await told.next(), told.is_complete) == ([], True)
        following.cancel()
