"""The reference of feature gates and other changes between releases, generated from `kcore/features/table.py`."""

import textwrap
from collections.abc import Iterable, Iterator

from kcore.bad_setting import BadSetting
from kcore.features.gates import gates_of
from kcore.features.table import GATES, RELEASES, UNGATED_CHANGES, Gate


def state(name: str, minor: int) -> str:
    """A gate's default in a release, in bold if a user can change it."""
    is_open = gates_of(f'1.{minor}').is_enabled(name)
    word = 'on' if is_open else 'off'
    try:
        gates_of(f'1.{minor}', [f'{name}={not is_open}'])
    except BadSetting:
        return word
    return f'**{word}**'


def listed(title: str, names: Iterable[str]) -> str:
    return textwrap.fill(f'{title} {", ".join(names)}.', 130, break_long_words=False) + '\n'


def rule(text: str, gate: Gate) -> str:
    return text if gate.closes is None else f'{text} (until 1.{gate.closes - 1})'


def tables() -> Iterator[str]:
    rows = {name: [state(name, minor) for minor in RELEASES] for name in sorted(GATES, key=str.lower)}
    yield '## Gates\n'
    yield 'The table has the defaults. `--feature-gates` can change those in bold.\n'
    yield '| gate | ' + ' | '.join(f'1.{minor}' for minor in RELEASES) + ' |'
    yield '|---' * (len(RELEASES) + 1) + '|'
    for name, states in rows.items():
        if {*states} not in ({'on'}, {'off'}):
            yield f'| {name} | {" | ".join(states)} |'
    yield ''
    yield listed('Always on:', (name for name, states in rows.items() if {*states} == {'on'}))
    yield listed('Always off:', (name for name, states in rows.items() if {*states} == {'off'}))
    yield '## Changes without a gate\n'
    yield '| from | change |\n|---|---|'
    for minor in RELEASES:
        yield from (
            f'| 1.{minor} | {rule(text, gate)} |' for text, gate in UNGATED_CHANGES.items() if gate.opens == minor
        )


def reference() -> str:
    """The Markdown of the gates, and of the changes without a gate."""
    return '\n'.join(tables())
