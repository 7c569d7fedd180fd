"""Programs written against the last release keep working: its public names import and take its calls."""

import inspect
import pkgutil
from collections.abc import Iterator
from itertools import takewhile
from typing import Any

import pytest

from tests.support.paths import ROOT, TESTS
from tests.support.releases import LAST

WITHDRAWN: dict[str, str] = {}
"""The recorded parameters that have gone. Each needs an upgrade step."""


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


def test_every_released_name_imports_and_accepts_its_released_calls() -> None:
    lines = (TESTS / 'released' / f'{LAST}.txt').read_text().splitlines()
    assert lines
    broken = []
    for line in lines:
        name, is_callable, recorded = line.removesuffix(')').partition('(')
        try:
            value = pkgutil.resolve_name(name)
        except ImportError, AttributeError:
            broken.append(f'{name} is gone')
            continue
        if is_callable:
            broken += [f'{line}: {reason}' for reason in breaks(value, recorded.replace(WITHDRAWN.get(name, ''), ''))]
    assert not broken, '\n'.join(broken)


def test_each_withdrawn_parameter_has_an_upgrade_step() -> None:
    unreleased = (ROOT / 'CHANGELOG.md').read_text().partition(f'\n## {LAST}\n')[0]
    assert [word for word in WITHDRAWN.values() if word not in unreleased] == []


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
