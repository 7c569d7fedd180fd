"""Base images come from registries, and built images go to registries and directories."""

import json
import subprocess

import pytest

from kubeling.build.images import find_built_image
from tests.support.registry.content import Entry, digest_of
from tests.support.registry.docker_registry import address  # noqa: F401 — fixture
from tests.support.registry.server import RegistryServer


def test_a_base_is_pulled_once_from_a_mirror_and_a_built_image_is_found_by_its_name(project, monkeypatch):
    with RegistryServer() as mirror:
        mirror.content.image('lib', '1', [[Entry('pulled', b'1')]], config={'Env': ['A=1']})
        flags = '--registry-mirror', f'127.0.0.1:1=http://{mirror.address}', '--platform', 'linux/amd64'
        log = project.run(*project.words('FROM 127.0.0.1:1/lib:1\nWORKDIR /$A', *flags, '-t', 'own', '--iidfile', 'id'))
    assert 'the image stays local' in log
    assert len(list(project.cache.glob('v1/trees-*/*'))) == 1  # the last layer is unpacked when a build needs it
    text = 'FROM own\nCOPY --from=127.0.0.1:1/lib:1 pulled copied'
    project.run(*project.words(text, *flags, '-o', 'out'))
    assert sorted(str(path.relative_to(project.context)) for path in project.context.glob('out/**/*')) == [
        'out/1',
        'out/1/copied',
        'out/pulled',
    ]
    monkeypatch.setenv('KUBELING_BUILD_CACHE', str(project.cache))
    with find_built_image('own:latest') as image, find_built_image('other') as other:
        assert (image.names, len(image.layers), other) == (('docker.io/library/own:latest',), 2, None)
        assert digest_of(image.config_text) == (project.context / 'id').read_text()


@pytest.mark.needs('docker-registry', 'skopeo')
@pytest.mark.parametrize('push', ['--push', '--output=type=image,push=true'])
def test_docker_registry_takes_a_push_and_skopeo_reads_it_and_the_archive(project, address, push):  # noqa: F811
    name = f'{address}/me/app:1'
    image = project.build('FROM scratch\nCOPY Dockerfile /\nLABEL a=b', push, '-t', name)
    for source in (
        f'docker://{name}',
        *(f'{form}:{project.folder}/image.tar' for form in ('oci-archive', 'docker-archive')),
    ):
        copy = project.folder / source.partition(':')[0]
        argv = ['skopeo', '--insecure-policy', 'copy', '-q', '--src-tls-verify=false', source, f'dir:{copy}']
        subprocess.run(argv, check=True, env={'HOME': str(project.folder), 'PATH': project.env['PATH']})
        digest = json.loads((copy / 'manifest.json').read_text())['config']['digest']
        assert json.loads((copy / digest.removeprefix('sha256:')).read_text()) == image.document
