"""The cache never gives an old or a damaged result."""

import os
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler

import pytest

from tests.support.builds import BOTH_FORMS, BOTH_SANDBOXES
from tests.support.registry.content import Entry
from tests.support.registry.server import RegistryServer
from tests.support.servers import serving


def test_a_download_is_taken_again_if_an_older_file_or_another_time_has_replaced_it(project, tmp_path):
    served = tmp_path / 'file'
    handler = partial(SimpleHTTPRequestHandler, directory=tmp_path)
    with serving(HTTPServer(('127.0.0.1', 0), handler)) as web:
        for text, time in (('new', 2000), ('old', 1000), ('old', 500)):
            served.write_text(text)
            os.utime(served, (time, time))
            image = project.build(f'FROM scratch\nADD http://127.0.0.1:{web.server_port}/file /')
            assert (image.lines('/file'), image.files['/file'].mtime) == ([text], time)


def test_a_moved_tag_is_followed_and_the_cache_stands_in_only_without_the_registry(project):
    with RegistryServer() as registry:
        text = f'FROM {registry.address}/lib:1'
        for version in ('1', '2'):
            registry.content.image('lib', '1', [[Entry('version', version.encode())]])
            assert project.build(text).lines('/version') == [version]
        registry.requests.clear()
        project.build(text)
        assert [path for path, _ in registry.requests] == ['/v2/lib/manifests/1']
    assert project.build(text).lines('/version') == ['2']
    assert 'is taken from the cache, and may be out of date' in project.log


def test_a_base_is_taken_and_kept_for_each_variant_of_a_processor(project):
    with RegistryServer() as registry:
        content = registry.content
        variants = {
            f'linux/arm/{variant}': content.image('lib', '', [[Entry('variant', variant.encode())]], architecture='arm')
            for variant in ('v6', 'v7')
        }
        content.index('lib', '1', variants)
        text = f'FROM {registry.address}/lib:1'
        for wanted, taken in (('v6', 'v6'), ('v8', 'v7')):
            image = project.build(text, '--platform', f'linux/arm/{wanted}')
            assert (image.document['variant'], image.lines('/variant')) == (wanted, [taken])
        log = project.run(*project.words(text, '--platform', 'linux/arm/v5'), code=1)
    assert 'the build is for linux/arm/v5, the image for linux/arm/v6, linux/arm/v7' in log


ROUNDS = """
FROM base AS first
RUN echo first > /first
FROM first AS second
ARG ROUND
RUN --mount=type=cache,target=/c echo $ROUND >> /c/rounds
RUN --mount=type=cache,target=/c cp /c/rounds /
"""


@pytest.mark.repetition('ids')
@pytest.mark.parametrize('ids', BOTH_SANDBOXES)
def test_a_build_without_the_cache_begins_with_empty_cache_mounts(project):
    def rounds(number, *flags):
        return project.build(ROUNDS, '--build-arg', f'ROUND={number}', *flags).lines('/rounds')

    assert rounds(1) == ['1']
    assert rounds(2, '--no-cache') == ['2']
    assert rounds(3) == ['2', '3']
    assert rounds(3, '--no-cache-filter', 'second') == ['3']
    assert project.cached() == [True, False, False]


@pytest.mark.repetition('ids')
@pytest.mark.parametrize('ids', BOTH_SANDBOXES)
def test_a_command_runs_again_with_another_network_or_other_hosts(project):
    text = 'FROM base\nRUN cp /etc/hosts /hosts'
    project.build(text)
    project.build(text, '--network', 'none')
    assert project.cached() == [False]
    image = project.build(text, '--add-host', 'a:127.0.0.2')
    assert image.lines('/hosts')[-1] == '127.0.0.2\ta'


def test_a_copy_runs_again_if_two_files_have_become_one(project):
    project.write({'a': 'same', 'b': 'same'})
    project.build('FROM scratch\nCOPY . /')
    (project.context / 'b').unlink()
    (project.context / 'b').hardlink_to(project.context / 'a')
    assert project.build('FROM scratch\nCOPY . /').files['/b'].linkname == 'a'


@pytest.mark.repetition('ids')
@pytest.mark.parametrize('ids', BOTH_FORMS)
def test_damaged_blobs_and_trees_are_made_again(project):
    text = 'FROM scratch AS first\nCOPY a /\nWORKDIR /w\nFROM first\nCOPY --from=first {} /copied'
    project.write({'a': 'good'})
    project.build(text.format('a'))
    [unpacked] = project.cache.glob('v1/trees-*/*/fs/a')
    unpacked.write_text('evil')
    assert project.build(text.format('/a')).lines('/copied') == ['good']
    for blob in project.cache.glob('v1/blobs/*'):
        blob.write_bytes(blob.read_bytes().replace(b'good', b'evil'))
    image = project.build(text.format('/a'))
    assert image.lines('/a') + image.lines('/copied') == ['good', 'good']
    assert 'the cache had a damaged copy' in project.log
