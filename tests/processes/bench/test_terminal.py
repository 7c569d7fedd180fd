"""What a person sees of a benchmark, and what `watch` does to a store that the user runs."""

import contextlib
import io
import json
import os
import re
import signal
import termios

import pytest
from rich.console import Console

from bench import display, options, page
from bench.common import kstore
from bench.figures import Figures, Result
from bench.measurement import Measurement
from kcore.env import Env
from kstore.client import StoreClient
from tests.lab.waiting import until_sync
from tests.support import loops
from tests.support.commands import started
from tests.support.ports import free_port


@pytest.mark.parametrize('width', [80, 100])
def test_the_tables_of_all_stored_results_fit_and_cut_no_figure(width):
    for measured in page.stored().values():
        results = {}
        for record in measured.records:
            peer = (record['peer'], Figures()) if 'peer' in record else None
            key = record['bench'], record['case']
            result = results.setdefault(key, Result(*key, Figures(), peer))
            result.figures.add(**{record['metric']: record['value']})
            if peer and result.peer:
                result.peer[1].add(**{record['metric']: record['peer_value']})
        console = Console(file=io.StringIO(), width=width)
        display.show(list(results.values()), console)
        text = console.file.getvalue()
        assert '…' not in text, text
        assert 0 < max(map(len, text.splitlines())) <= width, text


@pytest.mark.parametrize(
    ('arguments', 'complaint'),
    [
        ('watch --watchers 0', '--watchers takes 1 to'),
        ('watch --writers -1', '--writers takes 1 to'),
        ('watch --value-bytes 4', '--value-bytes takes 8 to'),
        ('watch --value-bytes 1000000', 'MiB in flight'),
        ('watch --seconds nan', '--seconds takes a positive number'),
        ('watch --endpoints localhost', 'is not HOST:PORT'),
        ('put --short', 'is an option of watch and breadth'),
        ('watch --clients 3', 'its clients are --watchers and --writers'),
        ('ingress --value-bytes 100', 'are options of put, get'),
        ('get --clients 0', '--clients takes 1 to'),
        ('cas --keys -1', '--keys takes 1 to'),
        ('put --value-bytes 1000000', 'MiB in flight'),
        ('restart --value-bytes 65536', 'MiB in the store; lower --keys'),
        ('lease --value-bytes 100', 'a lease has no value'),
        ('put --plot a.pdf', 'ends in .svg or .png'),
        ('put --save /no/such/folder/a', 'cannot write'),
        ('put a.jsonl', '--save FILE saves'),
        ('compare a.jsonl', 'takes two files'),
        ('compare --plot a.jsonl b.jsonl', 'write it after the files'),
        ('compare --runs 3', 'measures nothing'),
    ],
)
def test_nonsense_is_refused_with_the_limit(arguments, complaint, monkeypatch, capsys):
    monkeypatch.setattr('sys.argv', ['bench', *arguments.split()])
    with pytest.raises(SystemExit):
        options.parse()
    assert complaint in capsys.readouterr().err


def test_a_terminal_gets_the_time_left_and_a_table_without_json(tmp_path):
    screen, terminal = os.openpty()
    termios.tcsetwinsize(terminal, (40, 200))
    arguments = ['-m', 'bench', 'watch', '--watchers', '20', '--seconds', '0.2', '--save', os.devnull]
    raw = b''
    with started(arguments, tmp_path, env={'TERM': 'xterm'}, output=terminal) as command:
        os.close(terminal)
        with contextlib.suppress(OSError):  # EIO when the last writer has gone
            while chunk := os.read(screen, 65536):
                raw += chunk
        os.close(screen)
        assert command.wait() == 0, raw
    text = re.sub(r'\x1b\[[\d;?]*\w', '', raw.decode())
    assert re.search(r'about \d:\d\d left', text), text
    assert re.search(r'events/s +p50 ms +p99 ms', text), text
    assert re.search(r'20 watchers, 16 writers +[\d,]+ +[\d.,]+ +[\d.,]+', text), text
    assert '{' not in text
    bars = [line for line in text.splitlines() if ' left' in line]
    assert max(map(len, bars)) + len('^C') <= 100, text
    assert max(map(len, text.splitlines())) <= 100, text


def test_watch_runs_the_store_of_another_checkout_as_its_peer(tmp_path):
    other = tmp_path / 'other'
    (other / 'kctl').mkdir(parents=True)
    (other / 'kstore.py').write_text(
        'import os, sys\n'
        'open("started", "a").write("x")\n'
        'os.execv(sys.executable, [sys.executable, "-P", "-m", "kstore", *sys.argv[1:]])\n'
    )
    arguments = ['watch', '--watchers', '2', '--seconds', '0.2', '--against', str(other), '--save', os.devnull]
    with started(['-m', 'bench', *arguments], tmp_path) as command:
        assert command.wait() == 0, command.output()
    assert f'"peer": "{other}"' in command.output()
    assert (other / 'started').read_text() == 'xxx'


def contents(endpoints) -> dict[bytes, int]:
    async def read() -> dict[bytes, int]:
        async with StoreClient(endpoints, Env.real(), deadline_s=60) as client:
            return {kv.key: kv.mod_revision for kv in (await client.range(b'\0', b'\xff')).kvs}

    return loops.run(read())


@pytest.fixture(scope='module')
def store():
    with kstore(1) as running:
        yield running


@pytest.mark.parametrize('protocol', ['native', 'etcd'])
@pytest.mark.parametrize('ending', ['by itself', 'SIGTERM'])
@pytest.mark.repetition('protocol')
def test_a_running_store_has_its_earlier_contents_afterwards(store, protocol, ending, tmp_path):
    before = contents(store.endpoints)
    [(host, port)] = store.endpoints
    seconds = '60' if ending == 'SIGTERM' else '0.2'
    arguments = f'-m bench watch --endpoints {host}:{port} --protocol {protocol} --watchers 3 --seconds {seconds}'
    with started([*arguments.split(), '--save', str(tmp_path / 'run')], tmp_path) as command:
        if ending == 'SIGTERM':
            during = until_sync(lambda: contents(store.endpoints), lambda found: found != before, every_s=0.1)
            [key] = during.keys() - before.keys()
            assert key.startswith(b'/kubeling-bench-')
            command.signal_group(signal.SIGTERM)
        command.assert_nothing_is_left()
    assert contents(store.endpoints) == before
    assert 'Traceback' not in command.output()
    if ending == 'by itself':
        assert json.loads(command.output().splitlines()[0])['metric'] == 'events_per_s', command.output()
        assert Measurement.load(tmp_path / 'run').records[0]['case'] == '3 watchers, 16 writers'


def test_a_dead_endpoint_is_named_in_one_line(tmp_path):
    address = f'127.0.0.1:{free_port()}'
    with started(['-m', 'bench', 'watch', '--endpoints', address], tmp_path) as command:
        assert command.wait() == 1
    assert command.output() == f'bench: cannot connect to {address}: nothing listens there\n'
