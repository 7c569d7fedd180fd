"""Makes the agent's dataclasses from stored JSON, and checks their types. Unknown keys are ignored."""

from collections.abc import Callable, Mapping
from functools import cache
from typing import Any, cast


def parse_record[T](kind: type[T], data: Mapping[str, Any]) -> T:
    """An instance of the dataclass `kind`. Raises ValueError."""
    return cast(T, _validator(cast(type, kind))(data))


@cache
def _validator(kind: type) -> Callable[[object], object]:
    from pydantic import TypeAdapter  # noqa: PLC0415 — test clusters and `kctl` import the dataclasses, but not pydantic

    return TypeAdapter(kind).validate_python
