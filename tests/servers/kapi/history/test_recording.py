"""The history stays right through restarts, compactions, several servers and disk failures, or names its gap."""

import asyncio
import base64
import lzma
import random
import shutil
import sqlite3
from contextlib import closing

import orjson
import pytest

from kapi.history import archive, recorder, writer
from kapi.history.notes import CURRENT_REQUEST_NOTE
from kapi.history.records import Record, RequestNote
from kapi.history.segment import Span, zstd
from kcore.env import Env
from kcore.meta.times import format_micro
from tests.support.damage import DAY_S, YEAR_S, flipped, telling_bits
from tests.support.hush import hushed
from tests.support.kapi.history.servers import MAPS, user, virtual
from tests.support.paths import TESTS


def authors(history: dict) -> list[str]:
    return [change['author']['text'] for change in reversed(history['changes'])]


async def write(server, state: dict, name: str, value: str | None) -> None:
    """Write directly to the server's registry. HTTP would take ten times as long."""
    cache = server.api.cache
    key = f'/registry/configmaps/default/{name}'
    meta = {'name': name, 'namespace': 'default'}
    body = orjson.dumps({'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': meta, 'data': {'v': value}})
    if value is None:
        await cache.delete(key)
        del state[name]
    else:
        await (cache.update(key, lambda _: asyncio.sleep(0, body)) if name in state else cache.create(key, body))
        state[name] = value


@virtual
async def test_as_of_history_and_diff_are_right_after_10000_writes_a_restart_and_a_compaction(site):
    server = await site.start()
    rng = random.Random(1)
    state = {}
    states = {}
    log = []
    for number in range(10_000):
        name = f'c{rng.randrange(40)}'
        value = None if name in state and rng.random() < 0.2 else str(number)
        if name == 'c1':
            log.append(('deleted' if value is None else 'updated' if name in state else 'created', f'user{number}'))
        CURRENT_REQUEST_NOTE.set(RequestNote(f'user{number}'))
        await write(server, state, name, value)
        if number % 500 == 499:
            states[await site.moment()] = dict(state)
            if number in {2_999, 6_999}:
                await (site.kill() if number == 2_999 else site.stop())
                server = await site.start()
            await asyncio.sleep(1_000)
            site.compact()
    for moment, expected in states.items():
        assert await server.values(moment) == expected
    old = list(states.values())[-4]
    assert await server.values('1h') == old
    history = await server.history(f'{MAPS}/c1', limit=1000)
    assert [(c['type'], c['author']['user']) for c in reversed(history['changes'])] == log
    assert history['coverage']['gaps'] == []
    diff = await server.ask('diff', namespace='default', **{'from': '1h'})
    assert {item['object']['name']: item['fields'] or item['type'] for item in diff['items']} == {
        **dict.fromkeys(old, 'deleted'),
        **dict.fromkeys(state, 'created'),
        **{n: [{'path': 'data.v', 'old': old[n], 'new': state[n]}] for n in old.keys() & state.keys()},
    }


@virtual
async def test_every_server_knows_the_authors_and_refusals_of_all_servers(site):
    a = await site.start('a')
    b = await site.start('b')
    await b.post(MAPS, {'metadata': {'name': 'bad'}, 'data': {'?': ''}})
    await a.set('x', '1')
    await b.set('x', '2', headers=user('bob'))
    await a.set('x', '2')  # changes nothing
    await b.delete(f'{MAPS}/x', headers={'Impersonate-User': 'carl', 'Impersonate-Group': 'system:masters'})
    for server in (a, b):
        assert authors(await server.history(f'{MAPS}/x')) == ['alice (app)', 'bob (app)', 'alice as carl (app)']
        assert 'the object is invalid' in (await server.ask(f'why{MAPS}/bad'))['summary']


@pytest.mark.parametrize('outage', ['killed', 'paused'])
@virtual
async def test_a_restarted_server_catches_up_with_the_true_times_and_authors(site, outage):
    a = await site.start('a')
    b = await site.start('b')
    await site.kill('a') if outage == 'killed' else site.world.host('a').pause()
    states = {}
    for value in '123':
        await b.set('x', value, headers=user('bob'))
        states[await site.moment()] = {'x': value}
    await site.stop('b')
    await asyncio.sleep(60)
    site.world.host('a').resume()
    a = await site.start('a') if outage == 'killed' else a
    assert {moment: await a.values(moment) for moment in states} == states
    history = await a.history(f'{MAPS}/x')
    assert (authors(history), history['coverage']['gaps']) == (['bob (app)'] * 3, [])


@pytest.mark.parametrize(('outage', 'reason'), [('stopped', 'was not running'), ('paused', 'lost its connection')])
@virtual
async def test_changes_that_the_store_has_compacted_leave_a_gap_with_a_reason(site, outage, reason):
    a = await site.start('a')
    b = await site.start('b')
    for name in ('changed', 'deleted', 'same'):
        await a.set(name, '1')
    before = await site.moment()
    await a.set('last', '1')
    await asyncio.sleep(1)
    await site.stop('a') if outage == 'stopped' else site.world.host('a').pause()
    await b.set('changed', '2', params={'fieldManager': 'helm'})
    await b.delete(f'{MAPS}/deleted')
    during = await site.moment()
    site.compact()
    site.world.host('a').resume()
    a = await site.start('a') if outage == 'stopped' else a
    after = await site.moment()
    assert await a.values(before) == {'changed': '1', 'deleted': '1', 'same': '1'}
    assert await a.values(after) == {'changed': '2', 'last': '1', 'same': '1'}
    warnings = [(await a.get(MAPS, params={'asOf': t})).headers.get('Warning', '') for t in (before, during, after)]
    assert [reason in warning for warning in warnings] == [False, True, False]
    changed, deleted, same = [await a.history(f'{MAPS}/{name}') for name in ('changed', 'deleted', 'same')]
    assert changed['changes'][0]['summary'] == 'changed during a gap: data.v: 1 → 2'
    assert authors(changed) == ['alice (app)', 'unknown user (helm)']
    assert [c['type'] for c in deleted['changes'] + same['changes']] == ['deleted', 'created', 'created']
    assert reason in same['coverage']['gaps'][0]['reason']


@virtual
async def test_a_long_replay_is_written_in_parts(site, monkeypatch):
    monkeypatch.setattr(recorder, 'REPLAY_ITEMS', 3)
    await site.start('a')
    b = await site.start('b')
    await site.kill('a')
    for value in range(20):
        await b.set('x', str(value))
        await asyncio.sleep(1)
    whole = site.store.watch

    async def singly(prefix, from_rv):
        async for batch in whole(prefix, from_rv=from_rv):
            for event in batch.events:
                yield type(batch)(event.rv, [event])

    monkeypatch.setattr(site.store, 'watch', singly)
    a = await site.start('a')
    assert (await a.history(f'{MAPS}/x'))['changes'] == (await b.history(f'{MAPS}/x'))['changes']


@pytest.mark.parametrize('how', ['little room', 'write error'])
@virtual
async def test_a_full_disk_hurts_no_write_and_the_history_recovers(site, monkeypatch, how):
    server = await site.start()
    if how == 'little room':
        monkeypatch.setattr(archive, 'FREE_BYTES_MIN', 2**60)
    else:
        server.api.history.archive.segments[-1]._rows('PRAGMA max_page_count = 1')
    for value in (random.Random(1).randbytes(50_000).hex(), '2'):
        await server.set('x', value)
        await asyncio.sleep(10)
    assert 'disk' in (await server.history(f'{MAPS}/x'))['coverage']['gaps'][0]['reason']
    monkeypatch.undo()
    await asyncio.sleep(60)
    history = await server.history(f'{MAPS}/x')
    assert (authors(history), history['coverage']['gaps']) == (['alice (app)'] * 2, [])


@pytest.mark.parametrize('damage', ['garbage', 'one bit', 'deleted'])
@virtual
async def test_a_damaged_file_becomes_a_gap(site, damage):
    moments = []
    for value in '123':
        server = await site.start()
        await server.set('x', value)
        moments.append(await site.moment())
        await site.stop()
    server = await site.start()
    file = site.files()[1]
    if damage == 'one bit':
        with closing(sqlite3.connect(file)) as db:
            ((block,),) = db.execute('SELECT data FROM blocks ORDER BY id DESC LIMIT 1')
        file.write_bytes(file.read_bytes().replace(block, block[:-1] + bytes([block[-1] ^ 1])))
    else:
        file.write_bytes(b'garbage' * 1000) if damage == 'garbage' else file.unlink()
    assert 'lost or damaged' in (await server.get(MAPS, params={'asOf': moments[1]})).headers['Warning']
    assert [await server.values(moments[0]), await server.values(moments[2])] == [{'x': '1'}, {'x': '3'}]


@pytest.mark.parametrize('error_s', [-YEAR_S, -DAY_S, 2 * DAY_S, YEAR_S])
@virtual
async def test_a_start_with_a_wrong_clock_loses_nothing_and_its_changes_expire_in_time(site, error_s):
    moments = {}
    for value, error in (('1', 0), ('2', error_s), ('3', 0)):
        server = await site.start(clock_error_s=error, history_retention_s=400)
        await server.set('x', value)
        await asyncio.sleep(2)
        moments[value] = format_micro(server.api.env.clock.wall())
        assert await server.values('1s') == {'x': value}
        await site.stop()
    server = await site.start(history_retention_s=400)
    past = '123' if error_s < 0 else '13'  # nobody can ask for the future
    assert [await server.values(moments[value]) for value in past] == [{'x': value} for value in past]
    assert len((await server.history(f'{MAPS}/x'))['changes']) == 3
    written = site.files()[:3]
    for n in range(10):
        await server.set('y', str(n))
        await asyncio.sleep(50)
    assert not [file for file in written if file.exists()]


@pytest.mark.parametrize('count', [150, 1000])
def test_a_segment_with_a_flipped_bit_gives_the_right_state_or_is_left_out(tmp_path, count):
    def opened() -> archive.Archive:
        made = archive.Archive(Env.real(), tmp_path, bytes_max=2**30, retention=2**50)
        made.open()
        return made

    def answers() -> list:
        with closing(opened()) as found:
            states = found.read(lambda: [found.state([f'/k/{at % 5}'], at) for at in range(100, 120)])
            return [states, found.segments[0].span] if found.segments else []

    with closing(opened()) as written:
        written.begin([], Span(100, 100, 1, ''))
        for at in range(100, 120):
            written.append([Record(f'/k/{at % 5}', at, 'updated', at, b'%d' % at)], at, at)
    [file] = tmp_path.glob('*.sqlite')
    right = answers()
    data = file.read_bytes()
    for bit in telling_bits(data, random.Random(count), count):
        file.write_bytes(flipped(data, bit))
        assert answers() in (right, []), bit


def test_the_history_of_an_older_release_is_read_and_continued(tmp_path):
    data = (TESTS / 'golden' / 'node-7e61afc' / 'history.sqlite.xz').read_bytes()
    (tmp_path / '0000000001.v1.sqlite').write_bytes(lzma.decompress(data))
    for value in (b'old', b'new'):
        with closing(archive.Archive(Env.real(), tmp_path, bytes_max=2**30, retention=2**50)) as found:
            found.open()
            found.trim()
            assert found.state(['/k/'], 200)['/k/a'].value == value
            found.append([Record('/k/a', 150, 'updated', 3, b'new')], 150, 3)


@virtual
async def test_recording_starts_again_after_the_directory_was_deleted(site):
    server = await site.start()
    shutil.rmtree(site.folder / 'a')
    await server.set('x', '1')
    await asyncio.sleep(60)
    assert await server.values('1s') == {'x': '1'}
    assert site.files()


@pytest.mark.parametrize('limit', [{'history_max_mib': 1}, {'history_retention_s': 100}])
@virtual
async def test_old_changes_expire_and_unchanged_objects_stay_known(site, monkeypatch, limit):
    monkeypatch.setattr(writer, 'OBJECT_BYTES_MIN', 2**20)
    server = await site.start(**limit)
    rng = random.Random(1)
    await server.set('quiet', 'old')
    first = await site.moment()
    for n in range(60):
        await server.set(f'brief-{n}', rng.randbytes(20_000).hex())
        await server.delete(f'{MAPS}/brief-{n}')
        await server.set(f'brief-{n}', rng.randbytes(20_000).hex())
        await server.delete(f'{MAPS}/brief-{n}')
        await asyncio.sleep(10)
    assert (await server.values('100s'))['quiet'] == 'old'
    expired = await server.get(MAPS, params={'asOf': first})
    assert expired.status == 410, expired.json
    assert 'reaches back only' in expired.json['message']
    await site.stop()
    assert sum(file.stat().st_size for file in (site.folder / 'a').iterdir()) <= 2**20


@pytest.mark.parametrize(('writers', 'size', 'settings'), [(1, 60_000, {}), (8, 6_000, {'history_dir': None})])
@virtual
async def test_a_hot_loop_loses_its_middle_versions_and_other_objects_keep_theirs(site, writers, size, settings):
    server = await site.start(history_max_mib=4, **settings)
    rng = random.Random(1)
    await server.set('quiet', '1')
    first = await site.moment()
    await server.set('quiet', '2')
    for n in range(100):
        for hot in range(writers):
            await server.set(f'hot-{hot}', f'{n} {rng.randbytes(size).hex()}')
        await asyncio.sleep(1)
        if n == 50:
            await server.set('quiet', '3')
            middle = await site.moment()
    if not settings:
        await site.stop()
        assert sum(file.stat().st_size for file in (site.folder / 'a').iterdir()) < 2**20
        server = await site.start(history_max_mib=4)
    assert await server.values(first) == {'quiet': '1'}
    assert await server.values(middle) == {'quiet': '3'}
    assert 'do not fit' in (await server.get(f'{MAPS}/hot-0', params={'asOf': middle})).json['message']
    assert (await server.values(await site.moment()))['hot-0'].startswith('99 ')
    quiet = await server.history(f'{MAPS}/quiet')
    assert (len(quiet['changes']), quiet['coverage']['gaps']) == (3, [])
    newest, *_, oldest = (await server.history(f'{MAPS}/hot-0'))['changes']
    assert ([field['path'] for field in newest['fields']], oldest['type']) == (['data.v'], 'created')


def test_a_failed_thinning_and_a_query_during_one_lose_nothing(tmp_path, monkeypatch):
    rng = random.Random(1)
    env = Env.real()

    def heat(times: range) -> None:
        for at in times:
            made.append([Record('/k/hot', at, 'updated', at, rng.randbytes(10_000))], at, at)

    def query() -> dict:
        [segment] = made.segments
        heat(next(rounds))
        return segment.state(['/k/quiet'], 1)

    with closing(archive.Archive(env, tmp_path, bytes_max=2**20, retention=2**50)) as made:
        made.open()
        made.begin([Record('/k/quiet', 1, 'observed', 1, b'a')], Span(1, 1, 1, ''))
        rounds = iter((range(2, 30), range(0)))
        assert made.read(query)['/k/quiet'].value == b'a'
        monkeypatch.setattr(type(env.disk), 'rename', lambda *_: (tmp_path / 'missing').rmdir())
        with pytest.raises(FileNotFoundError):
            heat(range(30, 60))
        assert made.state(['/k/quiet'], 1)['/k/quiet'].value == b'a'
    assert [file.name for file in tmp_path.iterdir()] == ['0000000001.v1.sqlite']


@virtual
async def test_objects_that_do_not_fit_are_written_again_only_after_they_have_shrunk(site, monkeypatch):
    monkeypatch.setattr(writer, 'OBJECT_BYTES_MIN', 2**20)  # as if they were many small ones
    server = await site.start(history_max_mib=1)
    rng = random.Random(1)
    for name in 'abc':
        await server.set(name, rng.randbytes(300_000).hex())
    await asyncio.sleep(60)
    attempts = []
    begin = archive.Archive.begin
    monkeypatch.setattr(archive.Archive, 'begin', lambda *args: attempts.append(args) or begin(*args))
    await server.set('small', '1')
    await asyncio.sleep(600)
    assert not attempts
    assert 'the objects alone take' in str((await server.history(f'{MAPS}/a'))['coverage']['gaps'])
    await server.set('a', '')
    await server.delete(f'{MAPS}/b')
    await asyncio.sleep(2 * recorder.RETRY_S + 10)
    await server.set('small', '2')
    assert (await server.values(await site.moment()))['small'] == '2'


@virtual
async def test_large_objects_lose_their_content_and_the_others_keep_their_history(site):
    server = await site.start(history_max_mib=2)
    rng = random.Random(1)
    for name in 'abcde':
        await server.set(name, rng.randbytes(300_000).hex())
    await asyncio.sleep(60)
    await server.set('small', '1')
    moment = await site.moment()
    await server.set('a', rng.randbytes(300_000).hex(), headers=user('bob'))
    await site.stop()
    server = await site.start(history_max_mib=2)
    assert site.files()[-1].stat().st_size < 300_000
    listed = await server.get(MAPS, params={'asOf': moment})
    assert [item['data'] for item in listed.json['items']] == [{'v': '1'}]
    assert 'this list lacks 5 of the configmaps' in listed.headers['Warning']
    assert 'do not fit' in (await server.get(f'{MAPS}/a', params={'asOf': moment})).json['message']
    history = await server.history(f'{MAPS}/a')
    assert history['coverage']['gaps'] == []
    assert history['changes'][0]['author']['user'] == 'bob'
    assert 'do not fit' in history['changes'][0]['summary']
    assert 'do not fit' in str((await server.ask(f'why{MAPS}/a'))['notes'])
    (difference,) = (await server.ask('diff', namespace='default', **{'from': moment}))['items']
    assert difference['unrecorded']

    for name in 'abcde':
        await server.delete(f'{MAPS}/{name}')
    await site.stop()
    server = await site.start(history_max_mib=2)
    await server.set('large', 'x' * 600_000)
    assert 'large' in await server.values(await site.moment())


@pytest.mark.parametrize('keys', [True, False])
@virtual
async def test_secrets_never_reach_the_disk_in_clear_text(site, keys):
    settings = {} if keys else {'encryption_key_file': None}
    server = await site.start(**settings)
    path = '/api/v1/namespaces/default/secrets'
    await server.post(
        path, {'metadata': {'name': 's', 'annotations': {'a': 'hunter2'}}, 'stringData': {'p': 'hunter2'}}
    )
    await server.set('plain', 'visible')
    moment = await site.moment()
    await server.patch(f'{path}/s', {'stringData': {'p': hushed('hunter22')}})
    assert 'hunter2' in (await server.patch(f'{path}/s', {'stringData': {'hunter2?': ''}})).text
    (field,) = (await server.history(f'{path}/s'))['changes'][0]['fields']
    assert field == {'path': 'data.p', 'old': '(hidden)', 'new': '(hidden)'}
    await site.stop()
    server = await site.start(**settings)
    old = await server.get(f'{path}/s', params={'asOf': moment})
    assert base64.b64decode(old.json['data']['p']) == b'hunter2' if keys else old.status == 410
    await site.stop()
    stored = b''
    for file in site.files():
        with closing(sqlite3.connect(file)) as db:
            stored += b''.join(zstd.decompress(data) for (data,) in db.execute('SELECT data FROM blocks'))
    assert [text in stored for text in (b'visible', b'hunter2', base64.b64encode(b'hunter'))] == [True, False, False]


def test_an_archive_reports_a_failure_only_when_its_newest_segment_is_lost(tmp_path):
    with closing(archive.Archive(Env.real(), tmp_path, bytes_max=2**30, retention=2**50)) as found:
        found.open()
        assert found.failure == ''
        found.begin([], Span(100, 100, 1, ''))
        assert found.failure == ''
        found.close()
        [file] = tmp_path.glob('*.sqlite')
        file.unlink()
        with pytest.raises(archive.FAILURES):
            found.append([Record('/k/a', 101, 'updated', 2, b'a')], 101, 2)
        assert found.failure == 'one of its files was lost or damaged'
