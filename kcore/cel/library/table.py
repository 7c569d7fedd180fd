"""What the modules of the library share."""

from collections.abc import Callable, Mapping
from typing import Any

from kcore.cel.values import EvalError

Table = Mapping[str, Callable[..., Any]]
"""Implementations by signature."""


def succeeds(parse: Callable[..., object]) -> Callable[..., bool]:
    """Turn a parser into a predicate, for example `url` into `isURL`."""

    def check(*arguments: Any) -> bool:
        try:
            parse(*arguments)
        except EvalError:
            return False
        return True

    return check
