"""What Docker builds is built here with the same result, and an error names its cause."""

import base64
import json
import tarfile

import pytest

from kubeling.build import hints
from tests.support.builds import ALL_IDS, BOTH_FORMS, BOTH_SANDBOXES
from tests.support.registry.content import digest_of

OWNERS = r"""
FROM base AS first
COPY --chown=later s/f /t/unknown-user
COPY --chown=nginx:nobody-knows s/f /t/unknown-group
RUN echo 'more:x:77:user' >> /etc/group && mkdir -m 770 /made && chown 1000:5 /made
FROM base
COPY --from=first /t /t
COPY --from=first /etc/group /etc/
COPY s/f /shared/a/b/
COPY --chown=5 s/f /shared/c/
USER user
RUN --mount=source=s,target=/m,rw --mount=from=first,source=/made,target=/n,rw --mount=type=ssh \
    touch /m/new /n/new && stat -c '%u:%g %a' /m /n > /tmp/mounts && id -G > /tmp/groups
USER user:50
RUN id -G >> /tmp/groups
"""


@pytest.mark.repetition('ids')
@pytest.mark.parametrize('ids', ALL_IDS)
def test_owners_groups_and_modes_are_those_of_docker(project):
    project.write({'s/f': ''})
    (project.context / 's').chmod(0o777)
    image = project.build(OWNERS)
    assert image.below('/t') == {'unknown-user': '0:0 644', 'unknown-group': '101:101 644'}
    assert image.below('/shared') == {
        'a': '0:50 2755',
        'a/b': '0:50 2755',
        'a/b/f': '0:0 644',
        'c': '5:5 2755',
        'c/f': '5:5 644',
    }
    assert project.warnings() == [
        'the image has no user later yet, so the files belong to root.',
        "the image has no group nobody-knows yet, so the files belong to the user's group.",
    ]
    assert image.lines('/tmp/mounts') == ['0:0 777', '1000:5 770']
    plain, with_group = image.lines('/tmp/groups')
    assert '77' in plain.split()
    assert with_group == '50'


@pytest.mark.repetition('ids')
@pytest.mark.parametrize('ids', BOTH_SANDBOXES)
def test_builds_with_a_source_date_epoch_give_the_same_archive(project):
    text = 'FROM base\nARG SOURCE_DATE_EPOCH\nCOPY f .\nRUN echo $SOURCE_DATE_EPOCH > g; ln g h; touch -d @7 old'
    project.env['SOURCE_DATE_EPOCH'] = '1000'
    digests = set()
    for name in ('first', 'second'):
        project.write({'f': '1'})
        archive = project.folder / name
        image = project.build(text, '--no-cache', '-o', f'type=oci,dest={archive},rewrite-timestamp=true')
        digests.add(digest_of(archive.read_bytes()))
    assert len(digests) == 1
    assert [image.files[name].mtime for name in ('/f', '/g', '/old')] == [1000, 1000, 7]
    assert (image.lines('/g'), image.files['/h'].linkname) == (['1000'], 'g')
    assert image.document['created'] == '1970-01-01T00:16:40Z'


@pytest.mark.repetition('ids')
@pytest.mark.parametrize('ids', BOTH_FORMS)
def test_the_flags_and_the_proxies_of_docker_are_taken(project):
    proxies = {'httpProxy': 'http://127.0.0.1:1', 'noProxy': 'configured'}
    (project.folder / '.docker').mkdir()
    (project.folder / '.docker/config.json').write_text(json.dumps({'proxies': {'default': proxies}}))
    flags = (
        '--rm --force-rm --builder default --provenance=false --cache-from app:1 --platform local '
        '--network host --add-host a:127.0.0.2,b=host-gateway --build-arg no_proxy=given --metadata-file meta.json '
        '-o type=tar,dest=files.tar -o type=cacheonly -o type=docker -o type=image,name=app:2 '
        '-o type=oci,dest=layout,tar=false'
    )
    text = 'FROM base\nRUN echo $http_proxy $NO_PROXY > /proxies; cp /etc/hosts /hosts'
    image = project.build(text, *flags.split())
    assert project.warnings() == ['--cache-from has no effect.']
    assert image.lines('/proxies') == ['http://127.0.0.1:1 given']
    assert image.lines('/hosts')[-2:] == ['127.0.0.2\ta', '127.0.0.1\tb']
    with tarfile.open(project.context / 'files.tar') as files:
        assert {f'/{name}' for name in files.getnames()} >= set(image.files) - {'/.'}
        assert files.extractfile('proxies').read() == image.contents['/proxies']
        assert files.getmember('etc/shadow').gid == 42
    metadata = json.loads((project.context / 'meta.json').read_text())
    [entry] = json.loads((project.context / 'layout/index.json').read_text())['manifests']
    assert (metadata['image.name'], metadata['containerimage.digest']) == ('docker.io/library/app:2', entry['digest'])
    again = project.build('FROM layout', '--build-context', 'layout=oci-layout://layout')
    assert again.layers == image.layers


def test_raw_json_progress_has_each_step_with_its_output(project):
    log = project.run(*project.words('FROM base\nRUN echo hello', '--progress', 'rawjson'))
    started, output, completed, _ = (entry for entry in map(json.loads, log.splitlines()) if 'warnings' not in entry)
    assert started['vertexes'][0]['name'] == '[1/1] RUN echo hello'
    assert output['logs'][0]['vertex'] == started['vertexes'][0]['digest']
    assert base64.b64decode(output['logs'][0]['data']) == b'hello\n'
    assert 'completed' in completed['vertexes'][0]


def test_a_comment_in_a_path_and_a_sparse_file_get_warnings(project):
    project.build('FROM base\nWORKDIR /app # code\nRUN dd of=/lastlog bs=1000 seek=101000 count=0 # fine')
    comment, sparse = project.warnings()
    assert comment.startswith('Dockerfile:2: A comment needs a line of its own')
    assert sparse.startswith('/lastlog is a sparse file, but takes its full 101 MB in the image. `useradd')


CAUSES = {
    'EXPOSE 80 # http': 'A comment needs a line of its own',
    'USER user # not root\nRUN true': 'A comment needs a line of its own',
    'COPY --chmod=755 e.sh /\nRUN ["/e.sh"]': 'Check its #! line, also for Windows line ends',
    'RUN echo 127.0.0.1: Connection refused; exit 1': 'With `--network host` it has the machine',
    'RUN --network=host true': 'the build needs `--network host`',
}


@pytest.mark.parametrize('text', CAUSES)
@pytest.mark.repetition('ids')
@pytest.mark.parametrize('ids', BOTH_SANDBOXES)
def test_an_error_names_its_cause(project, text):
    project.write({'e.sh': '#!/bin/sh\r\ntrue\r\n'})
    log = project.run(*project.words(f'FROM base\n{text}'), code=1)
    assert CAUSES[text] in log.splitlines()[-1], log


@pytest.mark.needs('root', 'userns')
@pytest.mark.parametrize('ids', ['range'])
@pytest.mark.parametrize('text', ['RUN chown 1553201 /tmp', 'USER 1553201\nRUN true', 'COPY --chown=1553201 D* /'])
def test_an_id_past_the_range_is_answered_with_the_way_out(project, text):
    log = project.run(*project.words(f'FROM base\n{text}'), code=1)
    assert 'With KUBELING_BUILD_IDS=single every id works' in log.splitlines()[-1], log


def test_advice_is_given_only_where_it_applies():
    lines = ['bind: Permission denied', "chown: changing ownership of '/h': Invalid argument"]
    assert hints.for_failure(lines, {}) == []
