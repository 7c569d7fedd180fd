"""The types of the checker, and which of them fit each other. Source: cel-go checker/types.go."""

from collections import ChainMap
from collections.abc import Callable, Iterable, MutableMapping
from dataclasses import dataclass, field

from kcore.cel.lexer import CompileError

TYPE_PARTS_MAX = 1_000
"""The size limit of a type. A short expression can double the size of a type with each macro."""
_NEVER_NULL = frozenset({'bool', 'bytes', 'double', 'int', 'uint', 'string', 'list', 'map', 'type'})


@dataclass(frozen=True, slots=True)
class Type:
    name: str
    """The type's name: an object's place in the schema, or a capital letter or number for a type variable."""
    of: tuple[Type, ...] = ()
    """The element of a list or an optional, or a map's key and value."""
    fields: Callable[[str], Type | None] | None = field(default=None, compare=False)
    """Looks up a field of an object, as the expression spells it."""
    parts: int = field(init=False, compare=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, 'parts', 1 + sum(t.parts for t in self.of))
        if self.parts > TYPE_PARTS_MAX:
            raise CompileError(f'a type of the expression has more than {TYPE_PARTS_MAX} parts')

    def __str__(self) -> str:
        name = 'null' if self.name == 'null_type' else self.name
        return f'{name}({", ".join(map(str, self.of))})' if self.of else name

    @property
    def variable(self) -> bool:
        return len(self.name) == 1 or self.name.isdigit()


DYN, BOOL, INT, STRING, NULL, ERROR = map(Type, ('dyn', 'bool', 'int', 'string', 'null_type', '!error!'))
OPTIONAL = 'optional_type'


def list_of(element: Type) -> Type:
    return Type('list', (element,))


def map_of(key: Type, value: Type) -> Type:
    return Type('map', (key, value))


def optional_of(content: Type) -> Type:
    return Type(OPTIONAL, (content,))


def struct(name: str, /, **fields: Type) -> Type:
    return Type(name, fields=fields.get)


def more_general(a: Type, b: Type) -> Type:
    return a if _covers(a, b) else b


def _covers(a: Type, b: Type) -> bool:
    return (
        a == DYN
        or a.variable
        or (a.name == b.name and (a.name == 'type' or all(map(_covers, a.of, b.of, strict=False))))
    )


class Inference:
    """The type variables of one expression, and the types that have been inferred for them."""

    def __init__(self) -> None:
        self._known: MutableMapping[str, Type] = {}
        self._count = 0

    def fresh(self) -> Type:
        self._count += 1
        return Type(str(self._count))

    def instance(self, t: Type, variables: dict[str, Type]) -> Type:
        """Instantiate a type of a signature, with fresh variables for its letters."""
        if t.variable:
            return variables.get(t.name) or variables.setdefault(t.name, self.fresh())
        return Type(t.name, tuple(self.instance(p, variables) for p in t.of)) if t.of else t

    def resolved(self, t: Type, unknown: Type | None = None) -> Type:
        """The type `t` with its variables substituted. `unknown` replaces a variable that is still unbound."""
        while t.variable:
            if t.name not in self._known:
                return unknown or t
            t = self._known[t.name]
        return Type(t.name, tuple(self.resolved(p, unknown) for p in t.of)) if t.of else t

    def fit(self, pairs: Iterable[tuple[Type, Type]]) -> bool:
        """Whether each pair of types can be unified. The variables are bound only if all pairs can."""
        settled = self._known
        learnt = dict[str, Type]()
        self._known = ChainMap(learnt, settled)
        fitting = all(self._fits(a, b) for a, b in pairs)
        self._known = settled
        if fitting:
            settled.update(learnt)
        return fitting

    def _fits(self, a: Type, b: Type) -> bool:
        if a == b:
            return True
        if b.variable:
            bound = b.name in self._known
            fitting = self._bind(b, a)
            if fitting or bound:
                return fitting
        if a.variable:
            return self._bind(a, b)
        if a in {DYN, ERROR} or b in {DYN, ERROR}:
            return True
        if NULL in {a, b}:
            return _NEVER_NULL.isdisjoint((a.name, b.name)) and not b.variable
        return a.name == b.name and (a.name == 'type' or all(map(self._fits, a.of, b.of, strict=False)))

    def _bind(self, variable: Type, t: Type) -> bool:
        self.resolved(t)  # refuses a type that has grown too large through its variables
        known = self._known.get(variable.name)
        if known is not None:
            if not self._fits(t, known):
                return False
            t = more_general(t, known)
        if self._occurs(variable, t):
            return known is not None
        self._known[variable.name] = t
        return True

    def _occurs(self, variable: Type, t: Type) -> bool:
        inner = (self._known[t.name],) if t.variable and t.name in self._known else t.of
        return t == variable or any(self._occurs(variable, part) for part in inner)
