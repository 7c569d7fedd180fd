"""Finds the CEL expressions in force that call what the cluster's release of Kubernetes lacks, and stranded objects.

Kubernetes accepts such a call if the type of its argument is `dyn`, and early releases of Kubeling accepted more.
The types here are those of the schemas, so that most of these calls are seen. The length of a sorted list is not.
"""

import re
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import asdict
from functools import cache, partial
from itertools import islice
from typing import Any

from kapi.admission.typechecking import TYPES_MAX, TypeChecking
from kapi.authn import validation
from kapi.authn.configuration import Configuration
from kapi.authz import conditions
from kapi.authz.configuration import Entries
from kapi.cel.admission import AUTHORIZER_VARIABLES, COMMON_VARIABLES
from kapi.cel.decls import decl_of
from kapi.cel.devices import DEVICE_FIELDS
from kapi.cel.schemas import type_of_decl
from kapi.crd.conversion import Renaming
from kapi.crd.definition import build
from kapi.crd.rules import RuleError, RuleNode
from kapi.crd.strategy import CustomStrategy
from kapi.kinds.admissionregistration.expressions import expressions_in
from kapi.registry.catalog import Catalog, key_prefix
from kapi.registry.kind import Kind
from kapi.release.apis import served_kinds
from kapi.release.check import CHECK_FACTOR, ReleaseFinding
from kapi.server.schemas import Schemas
from kapi.storage.cache import Cache
from kapi.storage.codec import decode
from kapi.storage.scans import cost_of
from kcore.cel.failing_calls import failing_calls, is_suspect, typed
from kcore.cel.types import DYN, STRING, Type, map_of, optional_of, struct
from kcore.env import Disk
from kcore.features.choice import ReleaseChoice
from kcore.features.gates import Gates
from kcore.meta.gvk import CONFIGMAPS, CRDS, Resource
from kcore.meta.objects import Obj, get_path, key_of, spec_of
from kcore.pacing import Pacer

Scopes = Callable[[], Iterable[Mapping[str, Type]]]
"""Gives the types that the names of an expression can have. Few expressions need them."""
_DEVICE_KINDS = frozenset({'DeviceClass', 'ResourceClaim', 'ResourceClaimTemplate'})
_KINDS = _DEVICE_KINDS | {
    phase + what for phase in ('Mutating', 'Validating') for what in ('AdmissionPolicy', 'WebhookConfiguration')
}
_DEVICE = struct('device', **DEVICE_FIELDS | {'attributes': map_of(STRING, map_of(STRING, STRING))})
"""No attribute is a list or a map, so a string stands for all of them."""
_CORRECTION = 'Each update is refused; correct the rule, or the value that it cannot read'


async def of_stored(cache: Cache, kinds: Iterable[Kind], types: TypeChecking) -> AsyncIterator[ReleaseFinding]:
    """Check the served definitions, and all policies, webhooks and device selectors."""
    pacer = Pacer()
    for kind in kinds:
        for finding in _of_definition(kind):
            yield finding
        for entry in [*cache.resource(key_prefix(kind.resource)).entries.values()] if _has_expressions(kind) else ():
            if b'xpression"' in entry.value:
                for finding in of_object(decode(entry.value, entry.rv), types, kind.strategy.gates):
                    yield finding
                await pacer.spend(CHECK_FACTOR * cost_of(entry))


async def of_listed(
    choice: ReleaseChoice, listed: Callable[[Resource], Awaitable[list[Obj]]]
) -> AsyncIterator[ReleaseFinding]:
    """As `of_stored`, for a client that lists the objects. It checks a cluster before that runs this release."""
    gates = choice.gates
    catalog = Catalog(served_kinds(choice), gates)
    schemas = Schemas(gates)
    for crd in await listed(CRDS):
        with suppress(RuleError):  # such a definition is not served
            for version in (one for one in build(crd, Renaming(), gates) if one.served):
                schemas.add_custom(version.kind.resource, version.schema)
                catalog.add(version.kind)
    types = TypeChecking(catalog.find, schemas.node, gates)
    for kind in catalog:
        r = kind.resource
        for finding in _of_definition(kind):
            yield finding
        for obj in await listed(r) if _has_expressions(kind) else ():
            for finding in of_object({'apiVersion': r.api_version, 'kind': r.kind, **obj}, types, gates):
                yield finding


def _has_expressions(kind: Kind) -> bool:
    return kind.resource.kind in _KINDS and not kind.edition and kind.alias is None


def _of_definition(kind: Kind) -> Iterator[ReleaseFinding]:
    r = kind.resource
    if isinstance(kind.strategy, CustomStrategy) and kind.strategy.rules:
        for text in _of_rules(kind.strategy.rules, '', kind.strategy.gates):
            yield _finding(f'CustomResourceDefinition {r.qualified}', f'version {r.version}, {text}')


def of_object(obj: Obj, types: TypeChecking, gates: Gates) -> Iterator[ReleaseFinding]:
    """Check a policy, a configuration of webhooks, or an object with device selectors."""
    subject = f'{obj["kind"]} {key_of(obj)}'
    spec = spec_of(obj)
    for i, hook in enumerate(obj.get('webhooks') or ()):
        scopes = partial(_admission_scopes, types, hook.get('rules'), {})
        yield from _of_part(subject, f'webhooks[{i}]', hook, scopes, gates)
    if obj['kind'] in _DEVICE_KINDS:
        yield from _of_part(subject, 'spec', spec, lambda: [{'device': _DEVICE}], gates)
    else:
        scopes = partial(_admission_scopes, types, get_path(spec, 'matchConstraints.resourceRules'), spec)
        yield from _of_part(subject, 'spec', spec, scopes, gates)


def of_files(authentication: Configuration, authorizers: Entries, gates: Gates) -> Iterator[ReleaseFinding]:
    """Check the files for authentication and authorization, as they are in force."""
    for subject, at, items, names in (
        ('--authentication-config', 'jwt', authentication.jwt, {**validation.CLAIMS, **validation.USER}),
        ('--authorization-config', 'authorizers', authorizers, {'request': conditions.REQUEST}),
    ):
        written = [asdict(item, dict_factory=_in_camel_case) for item in items]
        yield from _of_part(subject, at, written, partial(list, [names]), gates)


async def of_custom_objects(cache: Cache, kinds: Iterable[Kind], disk: Disk) -> AsyncIterator[ReleaseFinding]:
    """Run the rules of each custom resource on it. That sees calls on `dyn`, and strings that lack their format."""
    pacer = Pacer()
    for kind in kinds:
        strategy = kind.strategy
        if not isinstance(strategy, CustomStrategy) or strategy.rules is None:
            continue
        for entry in [*cache.resource(key_prefix(kind.resource)).entries.values()]:
            obj = decode(entry.value, entry.rv)
            if obj['apiVersion'] == kind.resource.api_version:
                for error in (await disk.offload(strategy.stranding_errors, obj))[:1]:
                    yield _finding(f'{obj["kind"]} {key_of(obj)}', f'{error.field}: {error.message}. {_CORRECTION}')
            await pacer.spend(cost_of(entry))


def _finding(subject: str, message: str) -> ReleaseFinding:
    return ReleaseFinding('broken', subject, [], message)


def _of_part(subject: str, at: str, part: Any, scopes: Scopes, gates: Gates) -> Iterator[ReleaseFinding]:
    known = cache(lambda: list(scopes()))
    for place, source in expressions_in(part, at):
        for text in failing_calls(source, known(), gates) if is_suspect(source) else ():
            yield _finding(subject, f'{place}: {text}')


def _admission_scopes(types: TypeChecking, rules: list[Obj] | None, spec: Obj) -> Iterator[Mapping[str, Type]]:
    """The names of admission for each kind that the rules name. Of other kinds only the metadata are known."""
    resources = list(islice(types.resources(rules), TYPES_MAX + 1))
    judged = list(map(types.type_of, resources[:TYPES_MAX]))
    axes = (rule.get(axis) or () for rule in rules or () for axis in ('apiGroups', 'apiVersions', 'resources'))
    if not 0 < len(resources) <= TYPES_MAX or any('*' in word for axis in axes for word in axis):
        any_kind = types.type_of(CONFIGMAPS).fields
        assert any_kind is not None
        shared = ('apiVersion', 'kind', 'metadata')
        judged.append(Type('object', fields=lambda name: any_kind(name) if name in shared else DYN))
    for one in judged:
        variables: dict[str, Type] = {}
        names = {**COMMON_VARIABLES, **AUTHORIZER_VARIABLES, **types.params(spec), 'object': one, 'oldObject': one}
        names['variables'] = Type('variables', fields=variables.get)
        for variable in spec.get('variables') or ():
            tree = typed(variable['expression'], names)
            variables[variable['name']] = tree.type if tree else DYN
        yield names


def _of_rules(node: RuleNode, at: str, gates: Gates) -> Iterator[str]:
    for i, rule in enumerate(node.rules):
        for field, source in (('rule', rule.source), ('messageExpression of rule', rule.message_expression)):
            if source and is_suspect(source):
                decl = decl_of(node.props, root=not at)
                own = type_of_decl(decl) if decl else DYN
                names = {'self': own, 'oldSelf': optional_of(own) if rule.optional_old else own}
                for text in failing_calls(source, [names], gates):
                    yield f'{field} {i} of {at.removeprefix(".") or "the object"}: {text}'
    for step, below in (*((f'.{k}', v) for k, v in node.fields.items()), ('.*', node.values), ('[*]', node.items)):
        if below:
            yield from _of_rules(below, at + step, gates)


def _in_camel_case(fields: list[tuple[str, Any]]) -> Obj:
    return {re.sub('_(.)', lambda found: found[1].upper(), name): value for name, value in fields}
