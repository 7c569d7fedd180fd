"""Compare two versions of a value in the normal form, as upstream does: amounts by size, an empty list as null."""

import re
from typing import Any

from kcore.meta.objects import Obj
from kcore.meta.quantity import QuantityError, parse

_QUANTITY = re.compile(r'\.resources\.(limits|requests)\.|\.emptyDir\.sizeLimit$|\.resourceFieldRef\.divisor$')


def differences(old: Any, new: Any, path: str = '') -> list[str]:
    """The deepest paths at which the values differ."""
    if old == new or (old in (None, []) and new in (None, [])):
        return []
    if isinstance(old, dict) and isinstance(new, dict):
        return [p for key in sorted({*old, *new}) for p in differences(old.get(key), new.get(key), f'{path}.{key}')]
    if isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        return [p for i, item in enumerate(new) for p in differences(old[i], item, f'{path}[{i}]')]
    return [] if _QUANTITY.search(path) and _is_same_amount(old, new) else [path]


def _is_same_amount(old: Any, new: Any) -> bool:
    """Whether two texts are the same quantity. They need not be quantities: a label's key can look like such a path."""
    try:
        return isinstance(old, str) and isinstance(new, str) and parse(old) == parse(new)
    except QuantityError:
        return False


def without_fields(value: Obj | None, *keys: str) -> Obj:
    return {key: item for key, item in (value or {}).items() if key not in keys}
