"""The verbs of `python -m kstore` against a running member: what they print, and their exit codes."""

import asyncio
import io
import json

import pytest

from kcore import log
from kstore.datadir import IDENTITY_FILE
from kstore.ops.cli import main


@pytest.fixture
async def run(stores, capsys, monkeypatch):
    """Run a command line against a store of one member. Returns its exit code and its rows, or its error."""
    monkeypatch.setattr(log, 'setup', lambda *_, **__: None)  # it would keep this test's standard error
    store = await stores(1)
    await store.leader()

    async def run(line, *, like_etcd=False):
        capsys.readouterr()
        argv = [*line.split(), '--json', '--endpoints', store.addresses[1], '--timeout', '60']
        code = await asyncio.to_thread(main, argv, like_etcd=like_etcd)
        printed = capsys.readouterr()
        rows = [json.loads(row) for row in printed.out.splitlines() if row.startswith('{')]
        return code, rows or printed.err

    return run


def column(result, name):
    code, rows = result
    assert code == 0
    return [row[name] for row in rows]


async def test_keys_are_written_compared_listed_and_deleted(run):
    [first] = column(await run('put /a 2'), 'revision')
    swap = 'txn --if /a value = 2 --then put /a 3 --then put /b 1 --else get /a'
    assert column(await run(swap), 'succeeded') == [True]
    [[found]] = column(await run(swap), 'results')
    assert found['kvs'][0]['value'] == '3'
    assert column(await run('get / --prefix --sort-by value'), 'key') == ['/b', '/a']
    assert column(await run('get /a /c --descending --limit 1 --keys-only'), 'value') == ['']
    assert column(await run(f'get /a --rev {first}'), 'value') == ['2']
    assert column(await run('get /x --prefix --count-only'), 'count') == [0]
    assert column(await run('del /a /b'), 'deleted') == [1]
    assert await run('get /a') == (1, "kstore: there is no key '/a'\n")


async def test_members_and_usage_need_no_argument(run):
    assert column(await run('members'), 'member') == [1]
    await run('put /a/b/c 1')
    assert column(await run('usage'), 'keys') == [1]


async def test_a_lease_holds_its_keys_until_it_is_revoked(run):
    [lease] = column(await run('lease grant 600'), 'lease')
    await run(f'put /a 1 --lease {lease}')
    assert column(await run('lease list'), 'lease') == [lease]
    assert column(await run(f'lease keepalive {lease}'), 'ttl_s') == [600]
    assert column(await run(f'lease ttl {lease}'), 'keys') == [['/a']]
    assert column(await run(f'lease revoke {lease}'), 'revoked') == [True]
    assert [(await run(f'lease {action} {lease}'))[0] for action in ('ttl', 'keepalive')] == [1, 1]


async def test_a_restore_makes_a_directory_for_the_kind_of_flags_that_it_is_given(run, tmp_path):
    [revision] = column(await run(f'snapshot save {tmp_path}/backup'), 'revision')
    restore = f'snapshot restore {tmp_path}/backup'
    cases = [
        ('', False, 0, False),
        ('--bump-revision 1000 --mark-compacted', True, 1000, True),
        ('--members 1,2', True, 0, False),
        ('--name default', False, 0, True),
    ]
    for number, (flags, like_etcd, bump, has_identity) in enumerate(cases):
        restored = await run(f'{restore} --data-dir {tmp_path}/new{number} {flags}', like_etcd=like_etcd)
        assert column(restored, 'revision') == [revision + bump]
        assert (tmp_path / f'new{number}' / IDENTITY_FILE).exists() == has_identity
    for flags, words in (
        ('--name a --members 1', 'not go together'),
        ('--mark-compacted', 'needs'),
        ('', '--data-dir'),
    ):
        code, error = await run(f'{restore} {flags}')
        assert code == 2
        assert words in error


async def test_a_dash_as_the_value_puts_the_standard_input(run, monkeypatch):
    monkeypatch.setattr('sys.stdin', io.TextIOWrapper(io.BytesIO(b'two\nlines\n')))
    await run('put /a -')
    assert column(await run('get /a'), 'value') == ['two\nlines\n']
