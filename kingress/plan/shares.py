"""How much of the proxy one object and one namespace may use. Older objects take their share first."""

from collections import Counter
from collections.abc import Mapping
from typing import Any

from kcore.meta.objects import Obj, namespace_of, uid_of
from kingress.routing import patterns

LIMITS = {'paths': (5_000, 20_000), 'instructions': (100_000, 200_000), 'ports': (64, 256)}
"""The limits for one object and for one namespace."""
INSTRUCTIONS_MIN = 50
"""The least number of RE2 instructions that a regular expression counts as."""
Expression = tuple[bytes, bool]
"""A regular expression's text, and whether it captures groups."""


class ProxyQuota:
    """Counts what each object and each namespace uses of the proxy's limits."""

    def __init__(self, earlier: Mapping[Expression, Any]) -> None:
        """earlier: the regular expressions that the previous plan has compiled."""
        self._earlier = earlier
        self.compiled: dict[Expression, Any] = {}
        """Each regular expression in compiled form, or the reason why it cannot be compiled."""
        self._used: Counter[tuple[str, str]] = Counter()
        self._paid: set[tuple[str, Expression]] = set()

    def take(self, obj: Obj, what: str, count: int) -> None:
        """Charge an object and its namespace. Past a limit it raises ValueError and charges nothing."""
        accounts = (uid_of(obj), what), (namespace_of(obj), what)
        for account, limit, owner in zip(accounts, LIMITS[what], (obj['kind'], 'namespace'), strict=True):
            if self._used[account] + count > limit:
                raise ValueError(f'the {owner} exceeds the limit of {limit:,} {what}')
        for account in accounts:
            self._used[account] += count

    def regex(self, obj: Obj, text: bytes, *, capture: bool = False) -> Any:
        """Compile an expression, charging a namespace once for each.

        A refused one counts as the largest. Raises ValueError.
        """
        key = text, capture
        if (namespace_of(obj), key) not in self._paid:
            self.take(obj, 'instructions', patterns.PROGRAM_MAX)
            self._paid.add((namespace_of(obj), key))
            found = self.compiled[key] = self.compiled.get(key) or self._earlier.get(key) or _compile(*key)
            if not isinstance(found, str):
                self.take(obj, 'instructions', min(max(found.programsize, INSTRUCTIONS_MIN) - patterns.PROGRAM_MAX, 0))
        found = self.compiled[key]
        if isinstance(found, str):
            raise ValueError(found)
        return found


def _compile(text: bytes, capture: bool) -> Any:
    try:
        return patterns.regex(text, capture=capture)
    except ValueError as e:
        return str(e)
