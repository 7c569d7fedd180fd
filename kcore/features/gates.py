"""The gates of one cluster: the defaults of its release, changed by `--feature-gates`."""

import contextlib
import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import cache, lru_cache

from kcore.bad_setting import BadSetting
from kcore.features.table import GATES, NEWEST, OLDEST_RELEASE, RELEASES, REMOVED, UNGATED_CHANGES, Gate

RELEASE_HEADER = 'Kubeling-Release'
"""The header in which an API server sends `Gates.text`."""
_VERSION = re.compile(r'v?1\.([0-9]{1,3})(\.[0-9]+)?')
_TRUTH = {'true': True, 't': True, '1': True, 'false': False, 'f': False, '0': False}
"""The texts that Go's strconv.ParseBool accepts, in lower case."""


@dataclass(frozen=True, slots=True)
class Gates:
    """The feature gates of one cluster.

    They are not global, because clusters of different releases can share a process.
    """

    minor: int
    """The minor release. It selects data files and is shown to people; behaviour depends on `is_enabled` alone."""
    changed: frozenset[str] = frozenset()
    """The gates that differ from the release's defaults."""
    _states: dict[str, bool] = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        rows = (GATES | UNGATED_CHANGES).items()
        states = {name: _default(gate, self.minor) != (name in self.changed) for name, gate in rows}
        object.__setattr__(self, '_states', states)

    def is_enabled(self, name: str) -> bool:
        """Whether a gate or rule of the table is enabled. Raises KeyError for a name that the table lacks."""
        return self._states[name]

    def __hash__(self) -> int:
        return self.minor  # it is the key of caches that each write asks, and a process has few

    @property
    def release(self) -> str:
        return f'1.{self.minor}'

    @property
    def version(self) -> str:
        return RELEASES[self.minor]

    @property
    def settings(self) -> tuple[str, ...]:
        """The values of `--feature-gates` that give these gates."""
        return tuple(f'{name}={str(self.is_enabled(name)).lower()}' for name in sorted(self.changed))

    @property
    def text(self) -> str:
        """The form that `parse_announced_gates` reads, such as `1.35,EnvFiles=false`."""
        return ','.join((self.release, *self.settings))


def gates_of(release: str = '', settings: Iterable[str] = ()) -> Gates:
    """The gates of a release such as `1.35`, by default the newest, with `Name=true` settings. Raises BadSetting."""
    minor = minor_of(release) if release else NEWEST
    states = dict(_setting(text, minor) for text in settings if text.strip())
    return _shared(minor, frozenset(name for name, state in states.items() if state != _default(GATES[name], minor)))


@lru_cache(maxsize=16)
def parse_announced_gates(text: str) -> Gates:
    """The gates that an API server has sent, as far as this Kubeling knows them. No text means the oldest release."""
    release, *settings = text.split(',')
    found = _VERSION.fullmatch(release)
    gates = gates_of(f'1.{min(max(int(found[1]) if found else 0, OLDEST_RELEASE), NEWEST)}')
    for setting in settings:
        with contextlib.suppress(BadSetting):  # a gate of a later Kubeling
            gates = gates_of(gates.release, (*gates.settings, setting))
    return gates


def refuse_removed(release: str, settings: Iterable[str]) -> None:
    """Raise BadSetting if a setting names a gate that the release no longer has."""
    for name in (text.partition('=')[0].strip() for text in settings):
        for minor, names in REMOVED.items():
            if name in names and minor <= minor_of(release):
                raise BadSetting(f'--feature-gates: Kubernetes 1.{minor} has removed the gate {name}; leave it out')


def truth_of(word: str) -> bool | None:
    return _TRUTH.get(word.lower())


def minor_of(release: str) -> int:
    """The minor release of `1.35` or `v1.35.2`. Raises BadSetting."""
    found = _VERSION.fullmatch(release.strip())
    if found is None or int(found[1]) not in RELEASES:
        raise BadSetting(
            f'--kubernetes-version: Kubeling serves Kubernetes 1.{OLDEST_RELEASE} to 1.{NEWEST}, not "{release}"'
        )
    return int(found[1])


_shared = cache(Gates)


def _default(gate: Gate, minor: int) -> bool:
    return gate.opens is not None and gate.opens <= minor and (gate.closes is None or minor < gate.closes)


def parse_setting(text: str) -> tuple[str, bool]:
    """The gate and the state in `Name=true`, whatever the release. Raises BadSetting."""
    name, _, word = (part.strip() for part in text.partition('='))
    state = truth_of(word)
    if name not in GATES:
        raise BadSetting(f'--feature-gates: Kubeling has no gate "{name}"; `kctl help gates` lists its gates')
    if state is None:
        raise BadSetting(f'--feature-gates: write {name}=true or {name}=false')
    return name, state


def _setting(text: str, minor: int) -> tuple[str, bool]:
    name, state = parse_setting(text)
    gate = GATES[name]
    first, last = gate.settable or (NEWEST + 1, None)
    if state != _default(gate, minor) and not first <= minor <= (last or NEWEST):
        always = 'off' if state else 'on'
        raise BadSetting(f'--feature-gates: {name} is always {always} when Kubeling serves 1.{minor}')
    return name, state


DEFAULT = gates_of()
"""The gates of a new cluster."""
