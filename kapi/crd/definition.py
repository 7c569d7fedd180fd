"""From a CustomResourceDefinition to the `Kind`s it declares, one per version."""

from collections.abc import Mapping
from dataclasses import dataclass

from kapi.crd.columns import columns_of
from kapi.crd.conversion import Converter, VersionView
from kapi.crd.rules import compile_tree
from kapi.crd.strategy import CustomStrategy
from kapi.registry.catalog import version_rank
from kapi.registry.conversion import Definition
from kapi.registry.kind import STANDARD_VERBS, Kind, ScaleSubresource, StatusSubresource
from kapi.schemas.props import PRESERVE_UNKNOWN, SchemaProps
from kapi.schemas.structural import StructuralSchema
from kcore.features.gates import DEFAULT, Gates
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, condition_is, get_path

ANYTHING: SchemaProps = {'type': 'object', PRESERVE_UNKNOWN: True}
"""The schema of a version that has none. Only an old definition can lack one."""


TERMINATING_VERBS = tuple(v for v in STANDARD_VERBS if v != 'create')
"""The verbs that are still served while the definition is being deleted."""


@dataclass(frozen=True, slots=True)
class Version:
    """One version of a CustomResourceDefinition: its `Kind` for the catalog, and its schema."""

    kind: Kind
    schema: StructuralSchema
    served: bool
    storage: bool


def build(crd: Obj, converter: Converter, gates: Gates = DEFAULT) -> tuple[Version, ...]:
    """The versions of an accepted definition. Raises RuleError when a rule cannot be compiled any more."""
    spec = crd['spec']
    group = spec['group']
    names = spec['names']
    schemas: Mapping[str, StructuralSchema] = {
        f'{group}/{v["name"]}': StructuralSchema(
            get_path(v, 'schema.openAPIV3Schema') or ANYTHING, v['name'], names['kind'], gates
        )
        for v in spec['versions']
    }
    storage = next(v['name'] for v in spec['versions'] if v['storage'])
    replicas = {
        f'{group}/{v["name"]}': path.lstrip('.')
        for v in spec['versions']
        if (path := get_path(v, 'subresources.scale.specReplicasPath'))
    }
    has_one_schema = len(schemas) == 1 and crd['metadata'].get('generation') == 1
    definition = Definition(schemas, replicas, converter.convert, has_one_schema)
    found = []
    for version in spec['versions']:
        schema = schemas[f'{group}/{version["name"]}']
        view = VersionView(f'{group}/{version["name"]}', f'{group}/{storage}', schemas, converter)
        kind = _kind(crd, version, schema, view, gates, definition=definition)
        found.append(Version(kind, schema, bool(version.get('served')), bool(version.get('storage'))))
    return tuple(found)


def _kind(
    crd: Obj, version: Obj, schema: StructuralSchema, view: VersionView, gates: Gates, *, definition: Definition
) -> Kind:
    spec = crd['spec']
    names = spec['names']
    subresources = _subresources(version.get('subresources') or {})
    resource = Resource(
        spec['group'], version['name'], names['plural'], names['kind'], namespaced=spec['scope'] == 'Namespaced'
    )
    terminating = resource if condition_is(crd, 'Terminating') else None
    rules = compile_tree(schema.props)
    strategy = CustomStrategy(schema, rules, version.get('subresources') or {}, gates, terminating=terminating)
    return Kind(
        resource,
        strategy,
        singular=names.get('singular') or names['kind'].lower(),
        short=tuple(names.get('shortNames') or ()),
        categories=tuple(names.get('categories') or ()),
        verbs=TERMINATING_VERBS if terminating else STANDARD_VERBS,
        subresources=subresources,
        columns=columns_of(version.get('additionalPrinterColumns')),
        selectable={p: p for f in version.get('selectableFields') or () if (p := f['jsonPath'].lstrip('.'))},
        conversion=view,
        definition=definition,
        deprecation=_deprecation(spec, version),
        edition=f'{crd["metadata"].get("uid", "")}.{crd["metadata"].get("generation", "")}',
        plural_kind=names.get('listKind') or '',
    )


def _subresources(declared: Obj) -> tuple[StatusSubresource | ScaleSubresource, ...]:
    found: list[StatusSubresource | ScaleSubresource] = []
    if declared.get('status') is not None:
        found.append(StatusSubresource())
    scale = declared.get('scale')
    if scale is not None:
        selector = (scale.get('labelSelectorPath') or '').lstrip('.')
        found.append(
            ScaleSubresource(scale['specReplicasPath'].lstrip('.'), scale['statusReplicasPath'].lstrip('.'), selector)
        )
    return tuple(found)


def _deprecation(spec: Obj, version: Obj) -> str:
    """The deprecation warning of a version. It names the best later version that is served and not deprecated."""
    if not version.get('deprecated'):
        return ''
    group = spec['group']
    kind = spec['names']['kind']
    sound = [v['name'] for v in spec['versions'] if v.get('served') and not v.get('deprecated')]
    best = min([version['name'], *sound], key=version_rank)
    advice = '' if best == version['name'] else f'; use {group}/{best} {kind}'
    return version.get('deprecationWarning') or f'{group}/{version["name"]} {kind} is deprecated{advice}'
