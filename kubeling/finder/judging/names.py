"""Learns from undisturbed runs which parts of the objects' names are random."""

import itertools
import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace

from kubeling.finder.judging.records import Effect, Key, Record

RANDOM_CHARS_MIN = 4
"""A shorter part that differs is an ordinal."""
_HASH = re.compile(r'(?<=[-.])(?:[0-9a-f]{6,}|[0-9bcdfghjklmnpqrstvwxz]{5,})\b')
"""A part of a name that is hexadecimal, or that has no vowels, as Kubernetes' own hashes."""
_SHORT_HASH = re.compile(r'(?<=[-.])[0-9a-f]{4,5}\b')
"""A part that may also be a port or a year. It joins findings, but must not hide one."""


@dataclass(frozen=True, slots=True)
class Names:
    """The patterns of random names."""

    patterns: tuple[Key, ...] = ()
    stable: frozenset[Key] = frozenset()
    """The names that several runs had."""
    samples: tuple[Key, ...] = ()
    """The objects that the steps create, those with the longest names first."""

    def family(self, effect: Effect) -> str:
        """What an effect has in common with the same effect on another sample of the same kind."""
        name = effect.key.name
        for sample in self.samples:
            name, count = re.subn(rf'\b{re.escape(sample.name)}\b', f'<{sample.resource}>', name, count=1)
            if count:
                break
        name = _SHORT_HASH.sub('*', without_hashes(name))
        return replace(effect, key=effect.key._replace(name=name)).id

    def general(self, key: Key) -> Key:
        """The name that this object has in every run."""
        if key in self.stable:
            return key
        return next((pattern for pattern in self.patterns if _common(key, pattern) == pattern), key)


def learn_names(runs: Sequence[Record]) -> Names:
    """Pair each name that only one run has with the most similar such name of another run."""
    keys = [{e.key for e in run.events if e.change} | {item.key for item in run.before.values()} for run in runs]
    counts = Counter(itertools.chain(*keys))
    stable = frozenset(key for key, count in counts.items() if count > 1)
    patterns = set()
    for own, others in itertools.permutations(keys, 2):
        for key in own - stable:
            candidates = list(filter(None, (_common(key, other) for other in others - stable)))
            if candidates:
                patterns.add(min(candidates, key=_vagueness))
    samples = {e.key for run in runs for e in run.events if e.actor == 'scenario' and e.change == 'create'}
    longest_first = sorted(samples, key=lambda key: (-len(key.name), key))
    return Names(tuple(sorted(patterns, key=_vagueness)), stable, tuple(longest_first))


def without_hashes(name: str) -> str:
    return _HASH.sub('*', name)


def _vagueness(pattern: Key) -> tuple[int, Key]:
    return pattern.name.count('*'), pattern


def _common(one: Key, other: Key) -> Key | None:
    """The pattern of two names that differ only in parts that may be random."""
    if one.resource != other.resource:
        return None
    ours, theirs = (re.split(r'([-./])', f'{key.namespace}/{key.name}') for key in (one, other))
    if len(ours) != len(theirs):
        return None
    parts = []
    for our, their in zip(ours, theirs, strict=True):
        if our != their and len(our) < RANDOM_CHARS_MIN:
            return None
        parts.append(our if our == their else '*')
    return Key(one.resource, *''.join(parts).split('/', 1))
