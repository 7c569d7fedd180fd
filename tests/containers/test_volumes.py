"""Volumes inside other volumes."""

from __future__ import annotations

import pytest

from kcore.meta.gvk import CONFIGMAPS, SECRETS
from tests.conformance.pods import PATIENTLY, ended
from tests.support.waiting import until

pytestmark = pytest.mark.e2e


def mounted(*mounts, **more):
    """The spec of a container with these (volume, mount path, further fields)."""
    return {'volumeMounts': [{'name': m[0], 'mountPath': m[1], **dict(*m[2:])} for m in mounts], **more}


@pytest.mark.parametrize('image', ['shell', 'host:/bin/sh'])
async def test_volumes_inside_read_only_volumes_are_mounted_and_stay_over_updates(pods, image):
    await pods.make(CONFIGMAPS, 'conf', data={'main': 'one\n', 'other': 'hidden\n'})
    await pods.make(SECRETS, 'tls', stringData={'key': 'inner\n'})
    items = [{'key': 'main', 'path': 'main'}, {'key': 'main', 'path': 'd/site'}, {'key': 'other', 'path': 'other'}]
    volumes = [
        {'name': 'conf', 'configMap': {'name': 'conf', 'items': items}},
        {'name': 'tls', 'secret': {'secretName': 'tls'}},
        {'name': 'all', 'projected': {'sources': [{'configMap': {'name': 'conf'}}]}},
        {'name': 'empty', 'emptyDir': {}},
    ]
    key = {'subPath': 'key'}
    container = mounted(
        ('tls', '/conf/tls/all/a/key', key), ('all', '/conf/tls/all'), ('tls', '/conf/tls/'), ('tls', '/conf/d/tls'),
        ('tls', '/conf/new', key), ('tls', '/conf/other', key), ('conf', '/conf'),
        ('tls', '/empty/tls'), ('empty', '/empty', {'readOnly': True}),
    )  # fmt: skip
    await pods.idle(image=image, volumes=volumes, container=container)
    script = (
        'exec 2>&1; cd /conf; cat main d/site tls/all/main tls/key tls/all/a/key d/tls/key new other /empty/tls/key'
    )
    script += '; for d in . d tls tls/all /empty; do touch $d/x 2>&- && echo $d is writable; done; true'
    assert pods.sh('p', script).split() == ['one'] * 3 + ['inner'] * 6
    await pods.client.patch(CONFIGMAPS, 'conf', {'data': {'main': 'two\n'}}, pods.namespace)
    found = await until(lambda: pods.sh('p', script).split(), lambda lines: 'one' not in lines, **PATIENTLY)
    assert found == ['two'] * 3 + ['inner'] * 6


async def test_no_mount_point_is_made_in_a_read_only_host_path(pods, tmp_path):
    volumes = [{'name': 'host', 'hostPath': {'path': str(tmp_path)}}, {'name': 'empty', 'emptyDir': {}}]
    container = mounted(('host', '/host', {'readOnly': True}), ('empty', '/host/new'))
    await pods.create('p', 'true', volumes=volumes, container=container)
    assert '/host/new: read-only file system' in ended(await pods.phase('p', 'Failed'))['message']
    assert not [*tmp_path.iterdir()]
