"""The spec of a PersistentVolumeClaim, which templates have too. Source: pkg/apis/core/validation/validation.go."""

from kapi.kinds.base import put_defaults
from kapi.kinds.compare import without_fields
from kapi.kinds.field import POSITIVE, Field
from kapi.kinds.resources import normalize_resources, warn_fractional_bytes
from kapi.kinds.rules import check_selector
from kcore.meta import names
from kcore.meta.objects import Obj


def default_claim_spec(spec: Obj) -> None:
    put_defaults(spec, volumeMode='Filesystem')
    for amounts in (spec.get('resources') or {}).values():
        normalize_resources(amounts)


def check_storage_modes(spec: Field) -> None:
    """Validate the access modes, volume mode and class name, which the specs of claims and volumes share."""
    modes = spec['accessModes']
    modes.require('at least 1 access mode is required')
    for mode in modes:
        modes.holding(mode.value).exactly('ReadOnlyMany', 'ReadWriteMany', 'ReadWriteOnce', 'ReadWriteOncePod')
    if 'ReadWriteOncePod' in modes and not {'ReadOnlyMany', 'ReadWriteMany', 'ReadWriteOnce'}.isdisjoint(modes.value):
        modes.forbidden('may not use ReadWriteOncePod with other access modes')
    spec['storageClassName'].optional()
    spec['volumeMode'].one_of('Block', 'Filesystem')


def check_claim_spec(spec: Field) -> None:
    check_storage_modes(spec)
    check_selector(spec['selector'])
    if spec.gates.is_enabled('VolumeAttributesClass'):  # a template keeps the name also while the gate is closed
        spec['volumeAttributesClassName'].optional()
    size = spec['resources'].entry('storage').holding(spec['resources']['requests'].get('storage'))
    if size.require() and size.amount <= 0:
        size.invalid(POSITIVE)
    sources = spec.present('dataSource', 'dataSourceRef')
    for source in sources:
        source['name'].require()
        source['apiGroup'].optional()
        source['kind'].require()
        source['namespace'].optional(names.dns_label)
        if not source['apiGroup'] and source.get('kind') != 'PersistentVolumeClaim':
            source.holding(source.get('kind')).invalid(
                "must be 'PersistentVolumeClaim' when referencing the default apiGroup"
            )
    if len(sources) == 2 and sources[1]['namespace']:
        spec.holding(sources[0].path).invalid('may not be specified when dataSourceRef.namespace is specified')
    elif len(sources) == 2 and sources[0].value != without_fields(sources[1].value, 'namespace'):
        spec.holding(sources[0].path).invalid('must match dataSourceRef')


def warn_claim_spec(spec: Field) -> None:
    warn_fractional_bytes(*spec['resources'].present('requests', 'limits'))
