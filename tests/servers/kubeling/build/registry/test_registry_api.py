"""The OCI distribution API of the cluster's registry, its limits, and what it cleans up."""

import asyncio
import json
import random
import shutil

import pytest

from kcore.statefile import write_state
from kcore.tasks import DataLost
from knode.images.registry.manifests import MANIFEST_BYTES_MAX
from kubeling.build.registry import api, documents, sweep, uploads
from kubeling.build.registry.errors import Refusal
from kubeling.build.registry.storage import Storage
from tests.lab.waiting import until
from tests.support.registry.content import DOCKER_MANIFEST, INDEX, MANIFEST, digest_of

ABC = digest_of(b'abc')
NOTHING = digest_of(b'nothing')


def index(*children):
    return {'schemaVersion': 2, 'mediaType': INDEX, 'manifests': list(children)}


async def test_a_blob_is_pushed_whole_as_a_stream_or_in_chunks(served):
    async def stream():
        yield b'a'
        yield b'bc'

    await served.blob('single', b'abc')
    assert (await served('PUT', f'{await served.begin("whole")}?digest={ABC}', b'abc')).status == 201
    assert (await served('PATCH', place := await served.begin('stream'), stream())).headers['Range'] == '0-2'
    assert (await served('PUT', f'{place}?digest={ABC}')).headers['Location'] == f'/v2/stream/blobs/{ABC}'
    place = await served.begin('in/chunks')
    assert (await served('PATCH', place, b'ab', Content_Range='0-1')).status == 202
    assert (await served('PATCH', place, b'ab', Content_Range='0-1')).refusal == (416, 'BLOB_UPLOAD_INVALID')
    assert (await served('PATCH', place, b'cd', Content_Range='2-2')).refusal == (400, 'SIZE_INVALID')
    status = await served('GET', place)
    assert (status.status, status.headers['Range'], status.headers['Location']) == (204, '0-1', place)
    assert (await served('PUT', f'{place}?digest={ABC}', b'c', Content_Range='2-2')).status == 201
    for name in ('single', 'whole', 'stream', 'in/chunks'):
        answer = await served('GET', f'{name}/blobs/{ABC}')
        assert (answer.body, answer.headers['Docker-Content-Digest']) == (b'abc', ABC)
    assert (await served('GET', f'whole/blobs/{ABC}', Range='bytes=1-')).body == b'bc'
    assert (await served('GET', f'whole/blobs/{await served.blob("whole", b"")}')).status == 200
    assert not list(served.uploads.directory.iterdir())


async def test_a_blob_belongs_to_its_repository_until_it_is_mounted_or_deleted(served):
    await served.blob('one', b'abc')
    assert (await served('GET', f'two/blobs/{ABC}')).refusal == (404, 'BLOB_UNKNOWN')
    assert (await served('POST', f'two/blobs/uploads/?mount={ABC}&from=three')).status == 202
    assert (await served('POST', f'two/blobs/uploads/?mount={ABC}&from=one')).status == 201
    assert (await served('POST', f'three/blobs/uploads/?mount={ABC}')).status == 201
    assert (await served('DELETE', f'one/blobs/{ABC}')).status == 202
    assert [(await served('HEAD', f'{name}/blobs/{ABC}')).status for name in ('one', 'two', 'three')] == [404, 200, 200]


async def test_manifests_and_indexes_are_tagged_listed_and_deleted(served):
    image = await served.image('app', 'b', 'one', mediaType=DOCKER_MANIFEST)
    both = await served.put('app', 'a', index(image))
    again = await served('PUT', f'app/manifests/{both["digest"]}?tag=C&tag=d', json.dumps(index(image)).encode())
    assert again.headers['OCI-Tag'] == 'C, d'
    for tag, described in (('a', both), ('b', image)):
        head = (await served('HEAD', f'app/manifests/{tag}')).headers
        found = head['Content-Type'], head['Docker-Content-Digest'], int(head['Content-Length'])
        assert found == (described['mediaType'], described['digest'], described['size'])
    first = await served('GET', 'app/tags/list?n=3')
    assert json.loads(first.body) == {'name': 'app', 'tags': ['C', 'a', 'b']}
    assert first.headers['Link'] == '</v2/app/tags/list?n=3&last=b>; rel="next"'
    assert json.loads((await served('GET', 'app/tags/list?n=3&last=b')).body)['tags'] == ['d']
    assert json.loads((await served('GET', '_catalog')).body) == {'repositories': ['app']}
    assert (await served('DELETE', 'app/manifests/b')).status == 202
    assert (await served('DELETE', f'app/manifests/{both["digest"]}')).status == 202
    assert (await served.has('app', image), await served.has('app', both)) == (True, False)
    assert json.loads((await served('GET', 'app/tags/list')).body)['tags'] == []


async def test_referrers_are_listed_by_subject_and_type(served):
    subject = {'mediaType': MANIFEST, 'digest': NOTHING, 'size': 7}
    about = {'artifactType': 'a/signature', 'annotations': {'by': 'me'}}
    signature = await served.image('app', '', 'one', subject=subject, **about)
    await served.image('app', '', 'two', subject=subject)
    assert len(json.loads((await served('GET', f'app/referrers/{NOTHING}')).body)['manifests']) == 2
    answer = await served('GET', f'app/referrers/{NOTHING}?artifactType=a/signature')
    assert json.loads(answer.body) == index(signature | about)


async def test_wrong_requests_get_the_codes_of_the_specification_and_change_nothing(served):
    good = await served.manifest('app', 'one')

    def changed(**fields):
        return json.dumps(good | fields).encode()

    place = await served.begin()
    for request, refusal in (
        (('GET', 'App/tags/list'), (400, 'NAME_INVALID')),
        (('GET', 'a%2F..%2F..%2Fb/tags/list'), (400, 'NAME_INVALID')),
        (('GET', f'{"a" * 256}/tags/list'), (400, 'NAME_INVALID')),
        (('POST', f'app/blobs/uploads/?mount={ABC}&from=../app'), (400, 'NAME_INVALID')),
        (('GET', 'other/tags/list'), (404, 'NAME_UNKNOWN')),
        (('GET', 'app/tags/list?n=-1'), (400, 'UNSUPPORTED')),
        (('GET', '/'), (404, 'UNSUPPORTED')),
        (('POST', 'app/manifests/1'), (405, 'UNSUPPORTED')),
        (('GET', 'app/manifests/1'), (404, 'MANIFEST_UNKNOWN')),
        (('GET', 'app/manifests/%00%ff'), (404, 'MANIFEST_UNKNOWN')),
        (('DELETE', f'app/manifests/{ABC}'), (404, 'MANIFEST_UNKNOWN')),
        (('GET', 'app/manifests/sha256:..'), (400, 'DIGEST_INVALID')),
        (('DELETE', f'app/blobs/{ABC}'), (404, 'BLOB_UNKNOWN')),
        (('POST', 'app/blobs/uploads/?digest-algorithm=sha512'), (400, 'DIGEST_INVALID')),
        (('POST', f'app/blobs/uploads/?digest={ABC}', b'abd'), (400, 'DIGEST_INVALID')),
        (('PATCH', place.replace('app', 'other'), b'a'), (404, 'BLOB_UPLOAD_UNKNOWN')),
        (('PUT', place), (400, 'DIGEST_INVALID')),
        (('PUT', f'{place}?digest={ABC}', b'abd'), (400, 'DIGEST_INVALID')),
        (('GET', place), (404, 'BLOB_UPLOAD_UNKNOWN')),
        (('PUT', 'app/manifests/.1', changed()), (400, 'MANIFEST_INVALID')),
        (('PUT', f'app/manifests/{ABC}', changed()), (400, 'DIGEST_INVALID')),
        (('PUT', 'other/manifests/1', changed()), (400, 'MANIFEST_BLOB_UNKNOWN')),
        (('PUT', 'app/manifests/1', json.dumps(index(good['config'])).encode()), (400, 'MANIFEST_BLOB_UNKNOWN')),
        (('PUT', 'app/manifests/1', changed(config=good['config'] | {'size': 1})), (400, 'MANIFEST_INVALID')),
        (('PUT', 'app/manifests/1', changed(schemaVersion=1)), (400, 'MANIFEST_INVALID')),
        (('PUT', 'app/manifests/1', changed(mediaType='text/html')), (400, 'MANIFEST_INVALID')),
        (('PUT', 'app/manifests/1', changed(manifests=[])), (400, 'MANIFEST_INVALID')),
        (('PUT', 'app/manifests/1', b'{'), (400, 'MANIFEST_INVALID')),
    ):
        assert (await served(*request)).refusal == refusal, request
    assert (await served('PUT', 'app/manifests/1', changed(), Content_Type=INDEX)).status == 400
    assert (served.storage.repositories(), served.storage.tags('app')) == (['app'], [])
    assert not list(served.uploads.directory.iterdir())


def test_a_manifest_with_any_value_in_any_field_is_read_or_refused():
    rng = random.Random(1)
    blob = {'digest': ABC, 'size': 3}
    values = [None, 0, 2, -1, True, '', MANIFEST, INDEX, [], [None], [[]], {}, blob, [blob], [blob | {'urls': 1}]]
    fields = ('schemaVersion', 'mediaType', 'config', 'layers', 'manifests', 'subject', 'artifactType', 'annotations')
    outcomes = set()
    for _ in range(2000):
        document = {'schemaVersion': 2, 'config': blob} | {f: rng.choice(values) for f in rng.sample(fields, 2)}
        try:
            outcomes.add(documents.parse(json.dumps(document).encode(), rng.choice([MANIFEST, INDEX, ''])).media_type)
        except Refusal as e:
            outcomes.add(e.code)
    assert outcomes == {MANIFEST, INDEX, 'MANIFEST_INVALID'}


async def test_an_interrupted_chunk_can_be_continued_and_a_silent_one_is_ended(served, monkeypatch):
    place = await served.begin()
    upload = served.uploads.find('app', place.rpartition('/')[2])
    head = f'PATCH {place} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\n\r\n'.encode()
    _, writer = await asyncio.open_connection('127.0.0.1', served.port)
    writer.write(head + b'ab')
    await until(lambda: upload.size == 2)
    assert (await served('PATCH', place, b'x')).refusal == (409, 'BLOB_UPLOAD_INVALID')
    writer.close()
    await until(lambda: not upload.is_busy)
    with monkeypatch.context() as patch:
        patch.setattr(api, 'SILENCE_S', 0.01)
        reader, writer = await asyncio.open_connection('127.0.0.1', served.port)
        writer.write(head)
        assert b' 408 ' in await reader.readline()
        writer.close()
    assert (await served('PUT', f'{place}?digest={ABC}', b'c', Content_Range='2-2')).status == 201


async def test_unfinished_uploads_end_when_cancelled_idle_too_many_or_after_a_restart(served, monkeypatch):
    async def alive(*places):
        return [(await served('GET', place)).status == 204 for place in places]

    monkeypatch.setattr(uploads, 'UPLOADS_MAX', 2)
    first = await served.begin()
    second = await served.begin()
    await served('PATCH', first, b'a')
    third = await served.begin()
    assert await alive(first, second, third) == [True, False, True]
    served.env.clock.ahead_s += uploads.IDLE_S
    await served('PATCH', third, b'a')
    served.uploads.expire()
    assert await alive(first, third) == [False, True]
    assert (await served('DELETE', third)).status == 204
    assert not list(served.uploads.directory.iterdir())
    await served('PATCH', await served.begin(), b'a')
    assert not list(uploads.Uploads(served.env, served.uploads.directory).directory.iterdir())


async def test_a_push_is_refused_before_it_fills_the_disk_or_the_memory(served, monkeypatch):
    async def large():
        yield bytes(MANIFEST_BYTES_MAX + 1)

    assert (await served('PUT', 'app/manifests/1', large())).refusal == (413, 'MANIFEST_INVALID')
    place = await served.begin()
    await served('PATCH', place, b'a')
    usage = shutil.disk_usage('/')._replace(free=uploads.FREE_BYTES_MIN + 10)
    monkeypatch.setattr(shutil, 'disk_usage', lambda _: usage)
    answer = await served('PATCH', place, large())
    assert answer.status == 507, answer.body
    assert b'No space left' in answer.body
    assert not list(served.uploads.directory.iterdir())


async def test_damaged_files_count_as_missing_and_a_push_repairs_them(served):
    image = await served.image('app', '1', 'one')
    files = served.storage.files
    [layer] = (await served.manifest('app', 'one'))['layers']
    for file in (files.blob(layer['digest']), files.blob(image['digest'])):
        served.env.disk.replace(file, file.read_bytes()[:-1] + b' ')
    assert [await served.has('app', layer, 'blobs'), await served.has('app', image)] == [False, False]
    await served.image('app', '1', 'one')
    assert [await served.has('app', layer, 'blobs'), await served.has('app', image)] == [True, True]


async def test_the_sweep_keeps_what_has_a_name_with_its_parts_and_the_latest_untagged_images(served, monkeypatch):
    async def later_sweep():
        served.env.clock.ahead_s += sweep.GRACE_S
        return await sweep.sweep(served.storage)

    monkeypatch.setattr(sweep, 'UNTAGGED_MAX', 1)
    named = await served.image('app', '', 'by digest')
    rounds = []
    for word in ('old', 'previous', 'current'):
        child = await served.image('app', '', word)
        top = await served.put('app', 'latest', index(child))
        rounds.append((top, child, await served.image('app', '', f'signed {word}', subject=top)))
    await served.blob('abandoned', b'abc')
    assert await sweep.sweep(served.storage) == 0
    assert await later_sweep() == 3 + 4 + 1
    assert [[await served.has('app', one) for one in parts] for parts in rounds] == [[False] * 3, *[[True] * 3] * 2]
    assert served.storage.repositories() == ['app']
    for described in (named, rounds[1][0], rounds[2][0]):
        assert (await served('DELETE', f'app/manifests/{described["digest"]}')).status == 202
    await later_sweep()
    assert [path.name for path in served.storage.files.root.rglob('*') if path.is_file()] == ['version']


@pytest.mark.parametrize('damaged', ['tag', 'entry', 'manifest'])
async def test_the_sweep_takes_nothing_from_an_image_that_it_cannot_read(served, monkeypatch, damaged):
    monkeypatch.setattr(sweep, 'UNTAGGED_MAX', 0)
    digest = (await served.image('app', '1', 'one'))['digest']
    files = served.storage.files
    file = {'tag': files.tag('app', '1'), 'entry': files.entry('app', digest), 'manifest': files.blob(digest)}[damaged]
    served.env.disk.replace(file, b'damage')
    served.env.clock.ahead_s += 2 * sweep.GRACE_S
    assert await sweep.sweep(served.storage) == 0
    assert served.storage.delete_manifest('app', '1')
    assert served.storage.delete_manifest('app', digest)
    assert await sweep.sweep(served.storage) == 3


async def test_the_sweep_keeps_only_the_latest_tags_of_tilt(served, monkeypatch):
    monkeypatch.setattr(sweep, 'UNTAGGED_MAX', 1)
    for tag in ('tilt-mine', 'tilt-build-1', 'tilt-0123456789abcdef', 'tilt-build-2'):
        await served.image('app', tag, tag)
        served.env.clock.ahead_s += sweep.GRACE_S
    await sweep.sweep(served.storage)
    assert served.storage.tags('app') == ['tilt-build-2', 'tilt-mine']


async def test_an_old_blob_that_a_client_has_just_found_outlives_the_sweep(served):
    document = await served.manifest('app', 'one')
    served.env.clock.ahead_s += sweep.GRACE_S
    assert all([await served.has('app', blob, 'blobs') for blob in (document['config'], *document['layers'])])
    await sweep.sweep(served.storage)
    await served.put('app', '1', document)


async def test_a_directory_of_version_1_opens_and_one_of_a_newer_release_is_refused(served):
    root = served.storage.files.root
    text = json.dumps(index()).encode()
    name = digest_of(text).removeprefix('sha256:')
    for path, content in {
        'version': b'{"version": 1}',
        f'blobs/{name}': text,
        'repositories/team+app/tags/1': digest_of(text).encode(),
        f'repositories/team+app/manifests/{name}': json.dumps({'mediaType': INDEX, 'kind': 'tagged'}).encode(),
    }.items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_bytes(content)
    assert Storage(served.env, root).manifest('team/app', '1').document.text == text
    write_state(served.env.disk, root / 'version', {'version': 2})
    with pytest.raises(DataLost, match='newer release'):
        Storage(served.env, root)
