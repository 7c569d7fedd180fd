"""Computes `status.typeChecking` of a policy, by checking its expressions against the schemas of the matched kinds.

Source: apiserver pkg/admission/plugin/policy/validating/typechecking.go.
"""

from collections.abc import Callable, Iterator, Mapping
from itertools import islice, product

from kapi.cel.admission import AUTHORIZER_VARIABLES, COMMON_VARIABLES, variables_type
from kapi.registry.kind import Kind
from kcore.cel.compiler import check
from kcore.cel.lexer import CompileError
from kcore.cel.names import unescape
from kcore.cel.releases import libraries_of_release
from kcore.cel.types import DYN, STRING, Type, list_of, map_of
from kcore.features.gates import Gates
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_path, spec_of
from kcore.meta.schema import Node

TYPES_MAX = 10
"""The most kinds against which a policy is type-checked (upstream's figure)."""
_SCALARS = {
    'string': 'string',
    'int32': 'int',
    'int64': 'int',
    'number': 'double',
    'boolean': 'bool',
    'time': 'timestamp',
    'micro-time': 'timestamp',
    'bytes': 'bytes',
}
"""The CEL type of each scalar type of a schema. Quantities and int-or-string are `dyn`."""


def _type_of(node: Node | None, name: str) -> Type:
    def field(identifier: str) -> Type | None:
        found = node.fields.get(unescape(identifier)) if node else None
        return None if found is None else _type_of(found, f'{name}.{identifier}')

    if node is None:
        return DYN
    match node.type:
        case 'object' if node.fields and not node.preserve_unknown:
            return Type(name, fields=field)
        case 'array':
            return list_of(_type_of(node.items, f'{name}.@idx'))
        case 'map':
            return map_of(STRING, _type_of(node.items, f'{name}.@elem'))
    return Type(_SCALARS.get(node.type, 'dyn'))


class TypeChecking:
    def __init__(
        self, find: Callable[[str, str, str], Kind | None], node: Callable[[Resource], Node], gates: Gates
    ) -> None:
        """Set up the type checking of policies. `find` gives the kind of a group, version and plural."""
        self._find = find
        self._node = node
        self._libraries = libraries_of_release(gates)

    def status(self, policy: Obj) -> Obj:
        """The policy's `status.typeChecking`; `{}` if there are no warnings."""
        spec = spec_of(policy)
        kinds = list(islice(self.resources(get_path(spec, 'matchConstraints.resourceRules')), TYPES_MAX))
        warnings = []
        for i, validation in enumerate(spec.get('validations') or ()):
            for field in ('expression', 'messageExpression'):
                text = validation.get(field)
                found = '\n'.join(self._against(r, spec, text) for r in kinds) if text else ''
                if found.strip():
                    warnings.append({'fieldRef': f'spec.validations[{i}].{field}', 'warning': found})
        return {'expressionWarnings': warnings} if warnings else {}

    def resources(self, rules: list[Obj] | None) -> Iterator[Resource]:
        """The resources that the rules name explicitly; wildcards and subresources are left out."""
        seen = set()
        for rule in rules or ():
            axes = (rule.get('apiGroups'), rule.get('apiVersions'), rule.get('resources'))
            for group, version, plural in product(*(sorted(a or ()) for a in axes)):
                if '*' in group or '*' in version or '*' in plural or '/' in plural:
                    continue
                kind = self._find(group, version, plural)
                if kind is not None and kind.resource not in seen:
                    seen.add(kind.resource)
                    yield kind.resource

    def type_of(self, resource: Resource) -> Type:
        return _type_of(self._node(resource), f'{resource.kind}Type')

    def params(self, spec: Obj) -> dict[str, Type]:
        """The name `params` with its type, if the policy has a paramKind."""
        kind = spec.get('paramKind')
        if not kind:
            return {}
        group, _, version = str(kind.get('apiVersion')).rpartition('/')
        return {'params': _type_of(self._node(Resource(group, version, '', str(kind.get('kind')))), 'paramsType')}

    def _against(self, resource: Resource, spec: Obj, text: str) -> str:
        judged = self.type_of(resource)
        variables: dict[str, Type] = {}
        names = {
            **COMMON_VARIABLES,
            **AUTHORIZER_VARIABLES,
            'object': judged,
            'oldObject': judged,
            'variables': variables_type(variables),
            **self.params(spec),
        }
        for variable in spec.get('variables') or ():
            found = _checked(variable.get('expression') or '', names, self._libraries)
            variables[variable.get('name') or ''] = DYN if isinstance(found, str) else found
        found = _checked(text, names, self._libraries)
        return f'{resource.api_version}, Kind={resource.kind}: {found}\n' if isinstance(found, str) else ''


def _checked(text: str, names: Mapping[str, Type], libraries: frozenset[str]) -> Type | str:
    """The type of an expression, or the text of its compile errors."""
    try:
        return check(text, names, libraries).type
    except CompileError as e:
        return str(e)
