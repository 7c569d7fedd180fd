"""The order in which a run inflicts its faults."""

import itertools
import random
from collections.abc import Iterable, Iterator

from kubeling.cluster.errors import ClusterError


class NoSuchFault(ClusterError):
    """`--only` selects nothing."""


def deal(kinds: Iterable[str], only: str, rng: random.Random) -> Iterator[str]:
    """The kinds whose name contains `only`, endlessly. Each comes once before any comes again. Raises NoSuchFault."""
    known = sorted(kinds)
    chosen = [kind for kind in known if only in kind]
    if not chosen:
        raise NoSuchFault(f'no fault has {only!r} in its name; there are: {", ".join(known)}')
    return itertools.chain.from_iterable(rng.sample(chosen, len(chosen)) for _ in itertools.count())
