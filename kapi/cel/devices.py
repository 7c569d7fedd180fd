"""Whether a device selector is accepted. Source: dynamic-resource-allocation/cel/compile.go."""

from typing import Literal, NamedTuple

from kapi.cel.cost import estimate
from kapi.cel.decls import Decl
from kcore.cel.compiler import check, instantiation_error
from kcore.cel.engine import CALL_COST_MAX
from kcore.cel.lexer import CompileError
from kcore.cel.library.units import Quantity
from kcore.cel.releases import STORED, for_new_expressions
from kcore.cel.types import BOOL, DYN, STRING, Type, map_of, struct
from kcore.features.gates import Gates

_DOMAIN_CHARS = 63
_NAME_CHARS = 32
_VALUE_CHARS = 64
_ENTRIES = 32
DEVICE_FIELDS = {
    'driver': STRING,
    'attributes': map_of(STRING, map_of(STRING, DYN)),
    'capacity': map_of(STRING, map_of(STRING, Type(Quantity.cel_type))),
}


class Problem(NamedTuple):
    kind: Literal['invalid', 'forbidden']
    detail: str


class _Attributes(Decl):
    """The CEL declaration of a device's attributes in one domain.

    Unlike in other maps, a value's size is also known when it is selected as `.name`.
    """

    def field(self, identifier: str) -> Decl | None:
        return self.items


def _by_domain(inner: type[Decl], value: Decl) -> Decl:
    named = inner('map', _ENTRIES, items=value, keys=Decl('string', _NAME_CHARS))
    return Decl('map', _ENTRIES, items=named, keys=Decl('string', _DOMAIN_CHARS))


_SIZES = Decl(
    'object',
    made={
        'driver': Decl('string', _DOMAIN_CHARS),
        'allowMultipleAllocations': Decl('bool', 1),
        'attributes': _by_domain(_Attributes, Decl('dyn', _VALUE_CHARS)),
        'capacity': _by_domain(Decl, Decl(Quantity.cel_type)),
    },
)


def selector_problem(expression: str, gates: Gates, *, stored: bool = False) -> Problem | None:
    """Why an expression cannot select devices; None if it can. A `stored` one may use what any release accepts."""
    shared = {'allowMultipleAllocations': BOOL} if stored or gates.is_enabled('DRAConsumableCapacity') else {}
    libraries = STORED if stored else for_new_expressions(gates)
    try:
        tree = check(
            expression, {'device': struct('kubernetes.DRADevice', **DEVICE_FIELDS, **shared)}, libraries | {'bindings'}
        )
    except CompileError as e:
        return Problem('invalid', f'compilation failed: {e}')
    if tree.type not in {BOOL, DYN}:
        return Problem('invalid', f'must evaluate to bool or the unknown type, not {tree.type}')
    why = instantiation_error(tree)
    if why:
        return Problem('invalid', f'program {why}')
    if estimate(tree, _SIZES, rule=False) > CALL_COST_MAX:
        return Problem('forbidden', 'too complex, exceeds cost limit')
    return None
