"""Generated command lines: a row of table.txt with another target, and with flags from the other rows of its verb.

So a verb or a flag is varied as soon as the table has a row for it.
"""

import functools
import re
import shlex
import zlib
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, replace

import click

from kcore import goyaml
from kctl.main import cli
from kctl.verbs.lib import flags
from tests.support.kctl.verbs.like_kubectl import proxies, rig
from tests.support.kctl.verbs.like_kubectl.rig import Row
from tests.twin.chains.dice import Dice

FORMATS = (
    *('name', 'json', 'yaml', 'wide', 'jsonpath={.metadata.name}', 'jsonpath={.items[*].metadata.name}'),
    *('jsonpath={.spec}', 'jsonpath-as-json={.kind}', 'custom-columns=NAME:.metadata.name,SPEC:.spec.replicas'),
)
_SELECTING = {'--all', '--selector', '--field-selector', '--filename'}
_NEVER_ADDED = {
    *('--all-namespaces', '--namespace', '--raw'),  # they reach the objects of other lines
    *('--watch', '--watch-only', '--follow', '--wait', '--timeout', '--cascade'),  # they make a line wait for ever
    *('--attach', '--stdin', '--rm'),  # they wait for a pod that never starts
    *('--global-default', '--node-port'),  # the cluster has room for one
    '--for',  # kubectl takes several only in later releases
}
_NEVER_DROPPED = {*_NEVER_ADDED, *_SELECTING, '--dry-run', '--limit-bytes', '--max-log-requests'}
_USUAL_TARGETS = (('cm', 'a'), ('cm/a',), ('deploy', 'web'), ('deploy/web',))
_LEFT_OUT = {'port-forward', 'version', 'many'}
"""A verb that does not end, one whose output differs, and a state that is slow to make."""


@dataclass(frozen=True)
class Variation:
    seed: int
    state: str
    before: tuple[str, ...]
    after: tuple[str, ...]
    """The steps of the row that are not varied."""
    verb: tuple[str, ...]
    words: tuple[str, ...]
    """The arguments that are no flags."""
    fixed: tuple[str, ...]
    """The flags that keep the line within its namespace, or let it end. Each is quoted, together with its value."""
    loose: tuple[str, ...]
    tail: tuple[str, ...]
    """What begins with `--`, `<` or `>`."""

    @property
    def row(self) -> Row:
        step = [*self.verb, *map(shlex.quote, self.words), *self.fixed, *self.loose, *map(shlex.quote, self.tail)]
        return Row(self.state, ' ; '.join([*self.before, ' '.join(step), *self.after]), frozenset())


def varied(seed: int) -> Variation:
    dice = Dice(seed)

    def one(place: str, choices: Iterable[str]) -> str:
        """Choose so that a new row of the table changes few seeds, and does not surprise its author with others."""
        return max(choices, key=lambda choice: Dice(zlib.crc32(f'{seed} {place} {choice}'.encode())).random())

    bases, offers = _table()
    lots = [f'{verb}#{n}' for verb, some in bases.items() if offers[verb] for n in range(1 + len(some) // 20)]
    verb = one('verb', lots).partition('#')[0]
    base = bases[verb][one('row', bases[verb])]
    usual = next((words for words in _USUAL_TARGETS if base.words[: len(words)] == words), ())
    if usual and base.state in {'maps', 'web'} and not base.before and dice.chance(0.6):
        state, kind, name = one('target', _targets()).split()
        target = dice.one((kind, name), (f'{kind}/{name}',))
        base = replace(base, state=state, words=(*target, *base.words[len(usual) :]))
    is_wide = re.search(
        r'\$NS|-A|--all-namespaces|\b(nodes?|ns|namespaces?|cordon|uncordon|drain|taint|cluster\w+)\b', base.row.line
    )
    may_select = not is_wide and dice.chance(0.2)  # beside a name, most selectors are refused
    barred = {*(() if may_select else _SELECTING), *(['--dry-run'] if '--dry-run' in base.row.line else [])}
    offered = [text for text, name in offers[verb].items() if name not in barred]
    kept = [flag for flag in base.loose if dice.chance(0.8)]
    added = [one(f'flag {number}', offered) for number in range(dice.randint(1, 3))] if offered else []
    if '--output' in offers[verb].values() and dice.chance(0.4):
        added.append(dice.one('-o ', '-o', '-o=', '--output=') + shlex.quote(dice.choice(FORMATS)))
    if verb in {'wait', 'rollout status'} and '--timeout' not in base.row.line:
        base = replace(base, fixed=(*base.fixed, '--timeout=1s'))
    if verb == 'drain' and '--timeout' not in base.row.line:  # a budget or a grace period may hold a pod for ever
        base = replace(base, fixed=(*base.fixed, '--timeout=3s'))
    if verb == 'proxy':
        other = bases[verb][one('requests', bases[verb])]
        base = replace(base, fixed=('--port=0',), tail=(*base.tail, *other.tail[1:]))
    loose = [*kept, *added]
    dice.shuffle(loose)
    return replace(base, seed=seed, loose=tuple(loose))


@functools.cache
def _targets() -> list[str]:
    """The objects of states.yaml as `STATE KIND NAME`, without those that cannot be deleted at once."""
    states = goyaml.load(rig.STATES)
    usable = [state for state in states if state not in {'live', 'held', 'ending'}]
    return [f'{state} {obj["kind"].lower()} {obj["metadata"]["name"]}' for state in usable for obj in states[state]]


@functools.cache
def _table() -> tuple[dict[str, dict[str, Variation]], dict[str, dict[str, str]]]:
    """For each verb: the steps that have it, and the flags that may be added, each with its long name."""
    bases: dict[str, dict[str, Variation]] = defaultdict(dict)
    offers: dict[str, dict[str, str]] = defaultdict(dict)
    for row in rig.rows():
        if row.differs or row.need != 'kubectl' or _LEFT_OUT & {row.state, row.steps[-1][0]}:
            continue
        if row.steps[0][0] == 'proxy' and proxies.REQUESTS not in row.steps[0]:  # with other flags, it would not end
            continue
        for base, names in filter(None, (_parsed(row, at) for at in range(len(row.steps)))):
            bases[' '.join(base.verb)][f'{row.line} {len(base.before)}'] = base
            offers[' '.join(base.verb)] |= {text: name for text, name in names.items() if name not in _NEVER_ADDED}
    return bases, offers


def _parsed(row: Row, at: int) -> tuple[Variation, dict[str, str]] | None:
    """The parts of one step of a row, and the long name of each of its flags. None if it has an odd shape."""
    rest = row.steps[at]
    command: click.Command | None = cli
    verb = []
    while isinstance(command, click.Group) and rest and (below := command.get_command(click.Context(cli), rest[0])):
        verb.append(rest.pop(0))
        command = below
    if not verb or command is None:
        return None
    options = {name: one for one in command.params if isinstance(one, click.Option) for name in one.opts}
    words = []
    names = {}
    while rest and rest[0] not in {'--', '<', proxies.REQUESTS}:
        word = rest.pop(0)
        if not word.startswith('-'):
            words.append(word)
            continue
        option = options.get(word.partition('=')[0])
        if option is None:
            return None
        has_value = rest and '=' not in word and not (option.is_flag or isinstance(option, flags.Option))
        names[shlex.join([word, rest.pop(0)] if has_value else [word])] = max(option.opts, key=len)
    fixed = tuple(text for text, name in names.items() if name in _NEVER_DROPPED)
    loose = tuple(text for text in names if text not in fixed)
    steps = tuple(row.line.split(' ; '))
    others = steps[:at], steps[at + 1 :]
    return Variation(0, row.state, *others, tuple(verb), tuple(words), fixed, loose, tuple(rest)), names
