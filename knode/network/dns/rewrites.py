"""Applies the `rewrite name` rules of a Corefile to a question, and their `answer` clauses to its records. Pure.

Names here end in a dot, as those that a rule's expression sees. Source: coredns plugin/rewrite/{name,reverter}.go.
"""

import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from knode.network.dns.zone import Record

Rename = Callable[[str], str | None]
"""Gives the new form of a name; None if the rule does not match."""
NAME_IN_DATA = {'CNAME': -1, 'DNAME': -1, 'MX': -1, 'NAPTR': -1, 'NS': -1, 'PTR': -1, 'SOA': 0, 'SRV': -1}
"""Which word of a record's data is the name that `answer value` changes, by the record's type."""
_LABELS = re.compile(r'[a-z0-9_-]{1,63}(?:\.[a-z0-9_-]{1,63})*')


def is_name(text: str) -> bool:
    """Whether a text is a domain name in lower case, without the final dot."""
    return len(text) <= 253 and bool(_LABELS.fullmatch(text))


@dataclass(frozen=True, slots=True)
class Revert:
    """A change of the records that answer a rewritten question."""

    rename: Rename
    of_name: bool = True
    of_value: bool = True

    def apply(self, record: Record) -> Record:
        if self.of_name:
            record = record._replace(name=self._changed(f'{record.name}.').removesuffix('.'))
        if self.of_value and record.type in NAME_IN_DATA:
            words = record.data.split(' ')
            place = NAME_IN_DATA[record.type]
            words[place] = self._changed(words[place])
            record = record._replace(data=' '.join(words))
        return record

    def _changed(self, name: str) -> str:
        """The new form of a name. It stays if that could not be encoded."""
        new = self.rename(name)
        return new if new and is_name(new.lower().removesuffix('.')) else name


@dataclass(frozen=True, slots=True)
class Rewrite:
    """One `rewrite name` directive."""

    rename: Rename
    goes_on: bool
    """Whether later rules still apply after it."""
    reverts: tuple[Revert, ...] = ()
    is_automatic: bool = False
    """Whether the new name, and the names below it, get the old name back in the answer."""
    written: tuple[str, str, str] = ('', '', '')
    """How the rule matches, such as `prefix`, and its FROM and TO."""


def by_prefix(old: str, new: str) -> Rename:
    return lambda name: new + name.removeprefix(old) if name.startswith(old) else None


def by_suffix(old: str, new: str) -> Rename:
    return lambda name: name.removesuffix(old) + new if name.endswith(old) else None


def by_substring(old: str, new: str) -> Rename:
    return lambda name: name.replace(old, new) if old in name else None


def by_domain(old: str, new: str) -> Rename:
    return lambda name: name.removesuffix(old) + new if f'.{name}'.endswith(f'.{old}') else None


def rewritten(rules: Iterable[Rewrite], name: str) -> tuple[str, list[Revert]]:
    """The name to look up, and the changes for its records. The rules end at a name that is not valid."""
    reverts: list[Revert] = []
    for rule in rules:
        new = rule.rename(name)
        if new is None:
            continue
        new = new.removesuffix('.') + '.'
        if rule.is_automatic:
            reverts.append(Revert(by_domain(new, name)))
        reverts += rule.reverts
        name = new
        if not rule.goes_on or not is_name(name[:-1]):
            break
    return name, reverts


def reverted(record: Record, reverts: Sequence[Revert]) -> Record:
    for revert in reversed(reverts):
        record = revert.apply(record)
    return record
