"""Evaluates a device selector. It loads the CEL engine, so it is imported at the first use.

Source: dynamic-resource-allocation/cel/compile.go.
"""

from collections.abc import Callable
from functools import lru_cache
from typing import Any

from kcore.allocator.inventory import SelectorFailure
from kcore.cel.engine import BUDGET, Budget, OverBudget
from kcore.cel.lexer import CompileError
from kcore.cel.library import implementation
from kcore.cel.values import Domains, EvalError, NoSuchKey, type_name
from kcore.features.gates import Gates
from kcore.meta.objects import Obj

VALUES_KEPT = 1_024
"""Parsed quantities and versions that are kept, because the devices of a driver share most of theirs."""


def evaluate(expression: str, driver: str, device: Obj, gates: Gates) -> tuple[bool | SelectorFailure, int]:
    """Whether the selector matches a device of a slice, or else its error; and the cost in CEL's units."""
    budget = Budget(gates)
    try:
        result = budget.evaluate(expression, {'device': _variable(driver, device)})
    except OverBudget:
        result = SelectorFailure('operation cancelled: actual cost limit exceeded')
    except (CompileError, EvalError) as e:
        result = SelectorFailure(str(e), lacks_key=isinstance(e, NoSuchKey))
    else:
        if not isinstance(result, bool):
            result = SelectorFailure(f'CEL result of type {type_name(type(result))} could not be converted to bool')
    return result, BUDGET - budget.left


def _variable(driver: str, device: Obj) -> Obj:
    return {
        'driver': driver,
        'allowMultipleAllocations': bool(device.get('allowMultipleAllocations')),
        'attributes': _by_domain(driver, device.get('attributes') or {}, _attribute),
        'capacity': _by_domain(driver, device.get('capacity') or {}, lambda one: _made('quantity', str(one['value']))),
    }


def _by_domain(driver: str, entries: Obj, convert: Callable[[Obj], Any]) -> Domains:
    found = Domains()
    for qualified, entry in entries.items():
        domain, _, name = qualified.rpartition('/')
        found.setdefault(domain or driver, {})[name] = convert(entry)
    return found


def _attribute(attribute: Obj) -> Any:
    [(kind, value)] = attribute.items()
    return _made('semver', value) if kind == 'version' else value


@lru_cache(VALUES_KEPT)
def _made(function: str, text: str) -> Any:
    return implementation(function, str).call(text)
