"""`image` volumes, and variables from files that an init container has written."""

import pytest

from tests.support.conformance.pods import ended
from tests.support.containers.image_volumes import LAYERS, env_files_work, image_volume
from tests.support.containers.volumes import mounted
from tests.support.registry.content import Entry, directory


@pytest.mark.parametrize('image', ['shell', 'host:/bin/sh'])
async def test_an_image_is_mounted_read_only_as_a_whole_and_in_parts(pods, image):
    container = mounted(('v', '/v'), ('v', '/linked', {'subPath': 'inside'}), ('v', '/file', {'subPath': 'd/low'}))
    script = 'echo /v/* /linked/*; cat /linked/top /file; /v/run; touch /v/new 2>&- || echo read-only'
    found = await pods.script(script, image=image, volumes=image_volume(pods), container=container)
    assert found == ['/v/d /v/inside /v/owned /v/run /linked/low /linked/top', 'top', 'low', 'ran', 'read-only']


@pytest.mark.conformance(
    '[sig-node] ImageVolume should succeed with pod and pull policy of Always [LinuxOnly] '
    '[MinimumKubeletVersion:1.35] [Conformance]'
)
async def test_a_running_container_reads_an_image_that_is_always_pulled(pods):
    layers = [[directory('etc'), Entry('etc/motto', b'first layer\n')], [Entry('note.txt', b'second layer')]]
    volumes = image_volume(pods, layers, pullPolicy='Always')
    await pods.idle(volumes=volumes, container=mounted(('v', '/art')), restartPolicy='Always')
    assert pods.sh('p', 'cat /art/etc/motto /art/note.txt') == 'first layer\nsecond layer'


async def test_a_sub_path_that_the_image_lacks_fails_the_start(pods):
    container = mounted(('v', '/v', {'subPath': 'gone'}))
    await pods.create('p', 'true', volumes=image_volume(pods, LAYERS[1:]), container=container)
    assert 'subpath "gone" of an image: no such file' in ended(await pods.phase('p', 'Failed'))['message'].lower()


async def test_a_container_gets_variables_from_files_and_another_host_name(pods):
    await env_files_work(pods, {'runAsUser': 5})
