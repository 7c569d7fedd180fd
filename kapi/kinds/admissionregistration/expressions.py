"""Compiles the expressions of policies and of webhooks' match conditions.

Source: pkg/apis/admissionregistration/validation/validation.go, apiserver pkg/admission/plugin/cel/compile.go.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from kapi.cel.admission import AUTHORIZER_VARIABLES, COMMON_VARIABLES, variables_type
from kapi.kinds.field import Field, unique
from kcore.cel.compiler import check, instantiation_error
from kcore.cel.lexer import CompileError
from kcore.cel.releases import STORED, for_new_expressions
from kcore.cel.types import BOOL, DYN, Type
from kcore.cel.values import PROTOBUF_NAMES
from kcore.meta import names

EXPRESSION_BYTES_MAX = 16 * 1024
"""A policy or webhook configuration with a longer expression is refused."""
CONDITIONS_MAX = 64


class Expressions:
    """Compiles the expressions of one object.

    An expression that the stored object has may use what new ones must not.
    """

    def __init__(self, obj: Field) -> None:
        self._stored = {source for _, source in expressions_in(obj.old)}
        self._changed = obj['spec']['paramKind'].changed or obj['spec']['variables'].changed
        """Whether paramKind or the variables changed. Only then can an update break a stored expression."""
        self._names = {**COMMON_VARIABLES, **({'params': DYN} if obj['spec']['paramKind'].given else {})}

    def conditions(self, conditions: Field) -> None:
        conditions.max_items(CONDITIONS_MAX)
        unique(conditions, 'name')
        for condition in conditions:
            condition['name'].name(names.label_key)
            self.require(condition['expression'], BOOL, missing='')

    def declare(self, variables: Field) -> None:
        """Compile a policy's variables and record their types. Each variable can use those before it."""
        declared: dict[str, Type] = {}
        if variables:
            self._names['variables'] = variables_type(declared)
        for variable in variables:
            declared[variable['name'].text] = self.require(variable['expression'])

    def mutation(self, field: Field) -> None:
        """Compile the expression of a mutation, which may also build objects and patches."""
        if field.holding(field.text.strip()).require('expression is not specified'):
            self.compile(field, also=frozenset({'patches'}))

    def require(self, field: Field, *wanted: Type, missing: str | None = None) -> Type:
        detail = f'{field.key} is not specified' if missing is None else missing
        return self.compile(field, *wanted) if field.holding(field.text.strip()).require(detail) else DYN

    def compile(
        self,
        field: Field,
        *wanted: Type,
        more: Mapping[str, Type] = AUTHORIZER_VARIABLES,
        also: frozenset[str] = frozenset(),
    ) -> Type:
        """Compile the expression in `field` and return its type. Without `wanted`, a result of any type is accepted.

        more:  further variables.
        also:  further libraries.
        """
        is_stored = field.text in self._stored
        try:
            if len(field.text.encode()) > EXPRESSION_BYTES_MAX:
                raise CompileError(f'the expression exceeds {EXPRESSION_BYTES_MAX} bytes')
            libraries = STORED if is_stored else for_new_expressions(field.gates) | also
            tree = check(field.text, {**self._names, **more}, libraries)
        except CompileError as e:
            if not is_stored or self._changed:
                field.invalid(f'compilation failed: {e}')
            return DYN
        if wanted and tree.type not in wanted and not (is_stored and tree.type == DYN):
            shown = f'one of [{" ".join(map(_full_name, wanted))}]' if len(wanted) > 1 else wanted[0]
            field.invalid(f'must evaluate to {shown} but got {_full_name(tree.type)}')
        else:
            why = instantiation_error(tree)
            if why:
                field.internal_error(f'program {why}')
        return tree.type


def _full_name(t: Type) -> str:
    name = PROTOBUF_NAMES.get(t.name, t.name)
    return f'{name}({", ".join(map(_full_name, t.of))})' if t.of else name


def expressions_in(value: Any, at: str = '') -> Iterator[tuple[str, str]]:
    """The path and the text of each CEL expression in a part of an object."""
    if isinstance(value, list | tuple):
        for i, item in enumerate(value):
            yield from expressions_in(item, f'{at}[{i}]')
    for key, item in value.items() if isinstance(value, dict) else ():
        if isinstance(item, str) and key in {'expression', 'messageExpression', 'valueExpression'}:
            yield f'{at}.{key}', item
        else:
            yield from expressions_in(item, f'{at}.{key}')
