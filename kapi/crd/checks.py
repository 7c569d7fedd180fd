"""Everything wrong with the schema of one version, from one walk over it.

As upstream, defaults are checked only in a structural schema, and rules are compiled only if its defaults are valid.
Source: apiextensions-apiserver pkg/apis/apiextensions/validation/validation.go, pkg/apiserver/schema/defaulting.
"""

from collections.abc import Container, Iterator
from dataclasses import dataclass, replace
from typing import Any

from kapi.cel.cost import COST_CEILING
from kapi.cel.decls import Decl, decl_of
from kapi.crd.embedded import check_embedded
from kapi.crd.expressions import Compilation, Ruled
from kapi.crd.keywords import TYPES, UNSUPPORTED, check_keywords, check_root
from kapi.crd.rules import RULES_WORD, Evaluation, RuleError, compile_tree
from kapi.crd.structure import FIELD, ITEM, ROOT, alternatives, check_structure
from kapi.crd.values import MISSING, Judge
from kapi.registry.broken import forbidden, invalid
from kapi.registry.strategy import Invalid
from kapi.schemas.builtin import builtin_definitions
from kapi.schemas.props import EMBEDDED_RESOURCE, LIST_TYPE, PRESERVE_UNKNOWN, TYPE_META, SchemaProps
from kapi.schemas.pruning import unknown_field_errors
from kapi.schemas.sizes import in_path
from kcore.features import ungated
from kcore.features.gates import DEFAULT, Gates

SCHEMA_DEPTH_MAX = 100
"""The deepest nesting of a schema; a deeper one is refused."""
_PLAIN_LEAF = frozenset({
    'description', 'enum', 'format', 'maxItems', 'maxLength', 'maximum', 'minItems', 'minLength', 'minimum', 'nullable',
    'required', 'title', 'type',
})  # fmt: skip
_PLAIN_STRUCT = _PLAIN_LEAF | {'properties'}
"""The keywords of a struct that need no check. Most of a large schema is leaves and structs with only these."""
_PLAIN_TYPES = set(TYPES) - {'array'}
"""The schema types that need no check."""


@dataclass(frozen=True, slots=True)
class _Context:
    """The restrictions that a schema inherits from its parents."""

    times: int | None = 1
    uncorrelatable: str = ''
    """The outermost enclosing list whose elements have no old values. `Ruled` describes it and `times`."""
    in_metadata: bool = False
    """Whether the schema lies below apiVersion, kind or metadata of a resource."""
    no_defaults: str = ''
    """The reason why defaults are forbidden here; empty if they are allowed."""
    in_map: bool = False
    in_alternative: bool = False


def check_schema(
    props: SchemaProps, at: str, *, has_status: bool = False, stored: Container[str] = (), gates: Gates = DEFAULT
) -> list[Invalid]:
    """All errors of one version's schema. `stored` are the expressions that the definition had before an update."""
    walk = _Walk(gates)
    walk.visit(props, at, ROOT, _Context(), None, depth=0)
    errors = [*check_root(props, at, has_status=has_status), *walk.keywords]
    if walk.unsupported:
        return errors or [invalid(at, '', "OpenAPIV3Schema 'schema' is not supported")]
    if walk.structure:
        return sorted(walk.structure, key=lambda e: (e.field, e.message)) + errors
    rules = Compilation(stored, gates)
    compiled = [error for place in walk.ruled for error in rules.check(place)]
    defaults = [error for place in walk.defaults for error in _default(*place, rules, gates)]
    if defaults:
        return defaults + errors
    return [*errors, *compiled, *rules.total(at)]


class _Walk:
    def __init__(self, gates: Gates) -> None:
        self._gates = gates
        self._short_names = gates.is_enabled(ungated.CEL_COST_BOUNDS_NAMES)
        self.structure: list[Invalid] = []
        self.keywords: list[Invalid] = []
        self.unsupported = False
        """Whether the schema has a keyword that a structural schema cannot express."""
        self.defaults: list[tuple[SchemaProps, str, bool]] = []
        self.ruled: list[Ruled] = []

    def visit(
        self, props: SchemaProps, at: str, level: str, context: _Context, decl: Decl | None, *, depth: int
    ) -> None:
        """Check one schema and its children.

        `decl` is its CEL declaration, as a rule on an enclosing schema sees it.
        """
        if depth > SCHEMA_DEPTH_MAX:
            self.keywords.append(forbidden(at, f'the schema is nested deeper than {SCHEMA_DEPTH_MAX} levels'))
            self.unsupported = True
            return
        clean = len(self.keywords)
        if RULES_WORD in props and not context.in_alternative:
            decl = decl or decl_of(props, root=level == ROOT, short_names=self._short_names)
        resource = level == ROOT or EMBEDDED_RESOURCE in props
        for key, below in (props.get('properties') or {}).items():
            if depth == SCHEMA_DEPTH_MAX or not _PLAIN_LEAF.issuperset(below) or below.get('type') not in _PLAIN_TYPES:
                inner = _metadata(context, key, level) if resource and key in TYPE_META else context
                self.visit(
                    below, f'{at}.properties[{in_path(key)}]', FIELD, inner, decl and decl.child(key), depth=depth + 1
                )
        if level != ROOT and _PLAIN_STRUCT.issuperset(props) and props.get('type') in _PLAIN_TYPES:
            return
        self._below(props, at, depth + 1, context, decl and decl.items)
        self._own(props, at, level, context)
        if RULES_WORD in props and not context.in_alternative and clean == len(self.keywords):
            self.ruled.append(Ruled(at, props[RULES_WORD], decl, context.times, context.uncorrelatable))

    def _below(self, props: SchemaProps, at: str, depth: int, context: _Context, decl: Decl | None) -> None:
        values = props.get('additionalProperties')
        if isinstance(values, dict):
            why = 'inside additionalProperties applying to object metadata' if context.in_metadata else ''
            times = _times(context.times, props.get('maxProperties'))
            inner = replace(context, times=times, in_map=True, no_defaults=why)
            self.visit(values, f'{at}.additionalProperties', FIELD, inner, decl, depth=depth)
        items = props.get('items')
        if isinstance(items, dict):
            lost = context.uncorrelatable or ('' if props.get(LIST_TYPE) == 'map' else at)
            inner = replace(context, times=_times(context.times, props.get('maxItems')), uncorrelatable=lost)
            self.visit(items, f'{at}.items', ITEM, inner, decl, depth=depth)
        for part, where in (*alternatives(props, at), *_unsupported_parts(props, at)):
            self.visit(part, where, FIELD, replace(context, in_alternative=True), None, depth=depth)

    def _own(self, props: SchemaProps, at: str, level: str, context: _Context) -> None:
        self.keywords += check_keywords(props, at, self._gates)
        if context.in_metadata and EMBEDDED_RESOURCE in props:
            self.keywords.append(forbidden(f'{at}.{EMBEDDED_RESOURCE}', 'must not be used inside of resource meta'))
        if 'default' in props and context.no_defaults:
            self.keywords.append(forbidden(f'{at}.default', f'must not be set {context.no_defaults}'))
        if 'default' in props and not context.in_map:
            self.defaults.append(
                (props | {EMBEDDED_RESOURCE: True} if level == ROOT else props, f'{at}.default', context.in_metadata)
            )
        tupled = isinstance(props.get('items'), list) and props['items']
        if (
            tupled
            or props.get(PRESERVE_UNKNOWN) is False
            or 'additionalItems' in props
            or any(map(props.get, ('$schema', *UNSUPPORTED)))
        ):
            self.unsupported = True
        if not (context.in_alternative or self.unsupported):
            self.structure += check_structure(props, at, level)


def _unsupported_parts(props: SchemaProps, at: str) -> Iterator[tuple[SchemaProps, str]]:
    """Yield the subschemas under unsupported keywords, each with its path.

    They are refused anyway, but upstream reports their errors too.
    """
    for word in ('definitions', 'dependencies', 'items'):
        parts = props.get(word) or {}
        if word != 'items' or isinstance(parts, list):
            entries = enumerate(parts) if isinstance(parts, list) else parts.items()
            yield from ((part, f'{at}.{word}[{key}]') for key, part in entries if isinstance(part, dict))


def _metadata(context: _Context, key: str, level: str) -> _Context:
    return replace(
        context, in_metadata=True, no_defaults=f'in top-level {key}' if level == ROOT else context.no_defaults
    )


def _times(above: int | None, most: int | None) -> int | None:
    return None if above is None or most is None else min(above * max(most, 0), COST_CEILING)


def _default(props: SchemaProps, at: str, in_metadata: bool, rules: Compilation, gates: Gates) -> Iterator[Invalid]:
    value = props['default']
    meta = builtin_definitions(gates).object_meta
    if not in_metadata and any(unknown_field_errors(meta, props, value, '')):
        yield invalid(at, value, 'must not have unknown fields')
    found = list(check_embedded(gates, props, value, MISSING, at)) or Judge(at, gates).errors(props, value)
    if found:
        yield from found
    else:
        failure = rules.failures.get(at.removesuffix('.default'))
        if failure:
            yield invalid(at, props.get('type', ''), failure)
        elif not rules.failures:
            yield from _default_rules(props, value, at, gates)


def _default_rules(props: SchemaProps, value: Any, at: str, gates: Gates) -> list[Invalid]:
    """The CEL rules that a default value breaks. The default must pass on a create, and on an update that keeps it."""
    try:
        tree = compile_tree(props)
    except RuleError:  # of a rule that was not compiled because of another error, which is reported
        return []
    if tree is None:
        return []
    return Evaluation(gates).run(tree, value, value, at) or Evaluation(gates).run(tree, value, MISSING, at)
