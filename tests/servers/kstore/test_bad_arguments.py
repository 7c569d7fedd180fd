"""Wrong arguments of the store's verbs end in a message, never in a traceback, and the member goes on serving."""

import asyncio
import functools
import io
import random
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

from kstore.client.watchstream import WatchStream
from kstore.ops import cli
from tests.support.fuzzing import SCALE, TEXTS, make_files

LINES = (
    'snapshot save <saved>',
    'snapshot status <saved>',
    'snapshot restore <saved> --data-dir <new> --members <1> --bump-revision <1>',
    'snapshot restore saved --data-dir new --name <a> --initial-cluster <a=http://127.0.0.1:1> '
    '--initial-cluster-token <t> --initial-advertise-peer-urls <http://127.0.0.1:1>',
    'recover --data-dir <restored> --id <1> --listen <127.0.0.1:1>',
    'put <a> <b> --lease <0>',
    'get <a> <z> --rev <0> --limit <1>',
    'get <a> --prefix --descending',
    'watch <a> <z> --rev <0>',
    'txn --if <a> <version> <=> <1> --then <put> <a> <b> --else get <a>',
    'del <a> <b>',
    'lease grant <5>',
    'lease keepalive <5>',
    'lease ttl <5>',
    'lease revoke <5>',
    'compact <1>',
    'usage <a> --depth <1>',
    'hash --rev <0>',
    'move-leader <1>',
    'members promote <2>',
    'members remove <2>',
    'status --timeout <5>',
    'status --tls-cert <file> --tls-key <file> --tls-ca <file>',
)
"""Each word in angle brackets is replaced in turn. No address that would be dialled is among them."""
ALWAYS = ('', '-1', '9' * 30, '\udcff')


def command_lines(rng: random.Random) -> Iterator[list[str]]:
    for line in LINES:
        words = [word.strip('<>') for word in line.split()]
        yield words
        for at, word in enumerate(line.split()):
            if word.startswith('<'):
                for text in (*ALWAYS, *rng.sample(TEXTS, min(2 * SCALE, len(TEXTS)))):
                    yield [*words[:at], text, *words[at + 1 :], *rng.choice([[], ['--json']])]


def fault_of(words: list[str], address: str) -> str:
    """Run a verb, and describe what is wrong with the way it ends."""
    for directory in ('new', 'restored'):
        shutil.rmtree(directory, ignore_errors=True)
    if words[0] == 'recover':
        assert cli.main(['snapshot', 'restore', 'saved', '--data-dir', 'restored']) == 0
    written = sys.stderr.tell()
    try:
        code = cli.main([*words, '--endpoints', address])
    except SystemExit as e:
        code = e.code
    except Exception as e:
        return repr(e)
    return 'it failed without a message' if code and sys.stderr.tell() == written else ''


async def no_events(_: WatchStream) -> None:
    raise StopAsyncIteration


async def test_no_argument_ends_in_a_traceback(stores, tmp_path: Path, monkeypatch):
    store = await stores(1)
    (tmp_path / 'work').mkdir()
    monkeypatch.chdir(tmp_path / 'work')
    make_files()
    monkeypatch.setattr('kcore.log.setup', lambda *_, **__: None)
    monkeypatch.setattr(cli, '_parser', functools.cache(cli._parser))
    monkeypatch.setattr(cli, 'require_reader', lambda: None)
    monkeypatch.setattr(WatchStream, '__anext__', no_events)
    monkeypatch.setattr(sys, 'stdin', io.TextIOWrapper(io.BytesIO()))
    monkeypatch.setattr(sys, 'stderr', io.StringIO())
    faults = []
    for words in command_lines(random.Random(1)):
        fault = await asyncio.to_thread(fault_of, words, store.addresses[1])
        if fault:
            faults.append(f'{words!a:.200}: {fault:.200}')
    assert not faults, '\n'.join(faults)
    client = await store.client()
    await client.put(b'still', b'serving')
