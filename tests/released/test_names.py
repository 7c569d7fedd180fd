"""Programs written against a release keep working: its public names import and take its calls."""

from __future__ import annotations

import inspect
import pkgutil
import subprocess
import sys
from collections.abc import Iterator
from itertools import takewhile
from pathlib import Path
from typing import Any

import pytest

from kcore import __version__
from scripts.imports import ROOT
from tests.sim.kstore.store_world import StoreWorld
from tests.support.releases import COMMITS, check_out

FOLDER = Path(__file__).parent
RECORDS = sorted(FOLDER.glob('*.txt'))


def breaks(value: Any, recorded: str) -> Iterator[str]:
    """Bind the shortest, the positional and the keyword call that the recorded parameters allowed."""
    words = recorded.removeprefix('async').split()
    if recorded.startswith('async') != inspect.iscoroutinefunction(value):
        yield 'changed between def and async def'
    signature = inspect.signature(value)
    named = [w.rstrip('=') for w in words if w[0] not in '*/_']  # the name of a `_parameter` is not public
    positional = [w.rstrip('=') for w in takewhile(lambda w: w[0] != '*', words) if w != '/']
    unnamed = positional[: words.index('/')] if '/' in words else [n for n in positional if n not in named]
    more = ['more'] * any(w[0] == '*' and w[1:].isidentifier() for w in words)
    others = ['other_keyword'] * any(w.startswith('**') for w in words)
    for args, keywords in (
        (unnamed, [n for n in named if n in words]),
        (positional + more, named),
        (unnamed, named + others),
    ):
        try:
            bound = signature.bind(*args, **{n: n for n in keywords if n not in args})
        except TypeError as e:
            yield str(e)
        else:
            yield from (f'{n} has moved' for now, n in bound.arguments.items() if n in named and n != now)


@pytest.mark.parametrize('record', RECORDS, ids=lambda path: path.stem)
def test_every_released_name_imports_and_accepts_its_released_calls(record: Path) -> None:
    lines = record.read_text().splitlines()
    assert lines
    broken = []
    for line in lines:
        name, is_callable, recorded = line.removesuffix(')').partition('(')
        try:
            value = pkgutil.resolve_name(name)
        except (ImportError, AttributeError):
            broken.append(f'{name} is gone')
            continue
        if is_callable:
            broken += [f'{line}: {reason}' for reason in breaks(value, recorded)]
    assert not broken, '\n'.join(broken)


@pytest.mark.needs('history')
def test_the_record_of_the_newest_release_has_exactly_its_names_and_parameters(tmp_path: Path) -> None:
    """A tree whose version is no development version is itself the newest release."""
    release, tree = __version__, ROOT
    if '.dev' in __version__:
        release, tree = list(COMMITS)[-1], tmp_path
        check_out(release, tree)
    names = subprocess.check_output([sys.executable, FOLDER / 'surface.py'], cwd=tree, text=True)
    assert names.splitlines() == (FOLDER / f'{release}.txt').read_text().splitlines()


@pytest.mark.parametrize(
    ('function', 'compatible'),
    [
        (lambda a, b=0, new=0, *, c=0: None, True),
        (lambda a, new=0, b=0, *, c=0: None, False),
        (lambda a, b, *, c=0: None, False),
        (lambda renamed, b=0, *, c=0: None, False),
        (lambda a, *, b=0, c=0: None, False),
        (lambda a, b=0: None, False),
        (lambda a, b=0, *, c=0, new: None, False),
    ],
)
def test_an_incompatible_signature_is_found(function: Any, compatible: bool) -> None:
    assert (not list(breaks(function, 'a b= * c='))) == compatible


def test_a_released_program_uses_the_store() -> None:
    from kstore.client import StoreClient, prefix_end
    from kstore.watchstream import WatchStream

    sim = StoreWorld(2, members=1, faults=())

    async def main() -> None:
        sim.start(sim.machines[0])
        env = sim.world.host('client').env
        async with (
            StoreClient([('10.0.0.1', 2390)], env, deadline_s=5.0) as client,
            client.watch(b'/', prefix_end(b'/')) as stream,
        ):
            assert isinstance(stream, WatchStream)
            put = await client.put(b'/a', b'1', lease=await client.lease_grant(60))
            assert (await client.cas(b'/a', put.revision, b'2')).succeeded
            assert (await client.get(b'/a')).kv.value == b'2'
            assert (await anext(stream)).events[0].kv.value == b'1'
            assert (client.endpoint, client.deadline_s) == (('10.0.0.1', 2390), 5.0)

    sim.world.run(main())
