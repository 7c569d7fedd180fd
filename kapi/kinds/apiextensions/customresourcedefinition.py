"""CustomResourceDefinition: a kind that is declared at run time; `kapi.crd` builds its `Kind` from it."""

from collections.abc import Iterator
from copy import deepcopy
from datetime import datetime
from functools import partial

import orjson

from kapi.crd.approval import APPROVAL_ANNOTATION, approval_condition
from kapi.crd.embedded import kind_complaints
from kapi.crd.names import has_bad_bundle
from kapi.kinds.admissionregistration.webhooks import check_client, check_review_versions
from kapi.kinds.apiextensions.versions import check_versions, joined_label, new_warnings, schema_errors
from kapi.kinds.base import BuiltinStrategy, ensure_spec
from kapi.kinds.field import Field
from kapi.registry.broken import invalid
from kapi.registry.kind import Kind, PrinterColumn, StatusSubresource
from kapi.registry.strategy import STATUS_OWNS_NO_METADATA, Invalid
from kapi.registry.table import CREATED_AT
from kcore.features import ungated
from kcore.meta import names
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, condition_is, get_path, set_condition, spec_of, status_of

FINALIZER = 'customresourcecleanup.apiextensions.k8s.io'
QUICK_BYTES_MAX = 128 * 1024
"""The largest spec that is validated on the event loop. That takes about ten milliseconds."""
NO_SCHEMA_PRESERVE = (
    'cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema instead'
)


class CustomResourceDefinitionStrategy(BuiltinStrategy):
    rechecks_name = False
    unconditional_update = False
    unowned = STATUS_OWNS_NO_METADATA
    deletion_finalizers = (FINALIZER,)

    def default(self, obj: Obj) -> None:
        spec = ensure_spec(obj)
        found = spec.setdefault('names', {})
        kind = found.get('kind') or ''
        if not found.get('singular'):
            found['singular'] = kind.lower()
        if not found.get('listKind') and kind:
            found['listKind'] = f'{kind}List'
        if spec.get('conversion') is None:
            spec['conversion'] = {'strategy': 'None'}
        if all(value is None for value in (spec['conversion'].get('webhook') or {}).values()):
            spec['conversion'].pop('webhook', None)
        service = get_path(spec, 'conversion.webhook.clientConfig.service')
        if isinstance(service, dict):
            service.setdefault('port', 443)

    def prepare(self, new: Obj, old: Obj | None) -> None:
        stored = [v.get('name') for v in ensure_spec(new).get('versions') or () if v.get('storage')][:1]
        if old is None:
            accepted = {'plural': '', 'kind': ''}
            new['status'] = {'conditions': None, 'acceptedNames': accepted, 'storedVersions': stored or None}
            return
        status = new.setdefault('status', {})
        known = status.get('storedVersions') or []
        if stored and stored[0] not in known:
            status['storedVersions'] = [*known, *stored]

    def default_status(self, obj: Obj) -> None:
        super().default_status(obj)
        if not status_of(obj).get('storedVersions'):
            self.prepare(obj, obj)

    def note_deletion(self, marked: Obj, now: datetime) -> None:
        marked['status'] = status_of(marked) | {'conditions': deepcopy(status_of(marked).get('conditions') or [])}
        why = 'CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon'
        set_condition(marked, 'Terminating', 'True', now, reason='InstanceDeletionPending', message=why)

    def is_slow_to_validate(self, obj: Obj) -> bool:
        return len(orjson.dumps(spec_of(obj))) > QUICK_BYTES_MAX

    def check(self, obj: Field) -> None:
        spec = obj['spec']
        if spec['group'].require():
            spec['group'].matches(_group)
        spec['scope'].choice('Cluster', 'Namespaced')
        check_versions(spec)
        for key in ('plural', 'singular', 'kind', 'listKind'):
            spec['names'][key].require()
        _names(spec['names'])
        if spec['preserveUnknownFields']:
            spec['preserveUnknownFields'].invalid(NO_SCHEMA_PRESERVE)
        _conversion(spec['conversion'])
        reason, why = approval_condition(obj.value)
        if reason == 'MissingAnnotation':
            obj['metadata']['annotations'].entry(APPROVAL_ANNOTATION).required(why)
        elif reason == 'InvalidAnnotation':
            obj['metadata']['annotations'].entry(APPROVAL_ANNOTATION).invalid(why)

    def check_create(self, obj: Field) -> None:
        wanted = f'{obj["spec"]["names"]["plural"].text}.{obj["spec"]["group"].text}'
        for name in obj['metadata'].filled('generateName', 'name'):
            if name.value != wanted:
                name.invalid('must be spec.names.plural+"."+spec.group')

    def check_update(self, obj: Field) -> None:
        spec = obj['spec']
        spec.immutable('group')
        spec['names'].immutable('plural')
        if condition_is(obj.old, 'Established'):
            spec.immutable('scope')
            spec['names'].immutable('kind')
            is_called = spec['conversion'].get('strategy') == 'Webhook'
            if is_called and has_bad_bundle(obj.value) and not has_bad_bundle(obj.old):
                why = 'unable to load root certificates: unable to parse bytes as PEM block'
                spec['conversion']['webhookClientConfig']['caBundle'].invalid(why)

    def check_status(self, status: Field) -> None:
        _names(status['acceptedNames'])

    def validate(self, new: Obj, old: Obj | None) -> Iterator[Invalid]:
        yield from schema_errors(_versions(new), _versions(old or {}), self.gates)
        yield from super().validate(new, old)
        yield from _stored(new)

    def warnings(self, new: Obj, old: Obj | None) -> Iterator[str]:
        return iter(new_warnings(_versions(new), _versions(old or {}), self.gates))


def _versions(crd: Obj) -> list[Obj]:
    return spec_of(crd).get('versions') or []


def _group(group: str) -> names.Complaints:
    found = names.dns_subdomain(group)
    if found:
        return (','.join(found),)
    return () if '.' in group else ('should be a domain with at least one dot',)


def _names(found: Field) -> None:
    for name in found.filled('plural', 'singular'):
        name.matches(joined_label)
    for name in found.filled('kind', 'listKind'):
        name.matches(kind_complaints)
    for name in found.each('shortNames', 'categories'):
        name.matches(joined_label)
    if found['kind'] and found['kind'].value == found['listKind'].value:
        found['listKind'].invalid('kind and listKind may not be the same')


def _conversion(conversion: Field) -> None:
    """Validate `spec.conversion`. Errors have the paths of upstream's internal form."""
    conversion['strategy'].choice('None', 'Webhook')
    config = conversion['webhookClientConfig'].holding(conversion['webhook'].get('clientConfig'))
    versions = conversion['conversionReviewVersions'].holding(
        conversion['webhook'].get('conversionReviewVersions') or None
    )
    if conversion['strategy'].value != 'Webhook':
        for field in (config, versions):
            field.forbid('should not be set when strategy is not set to Webhook')
        return
    if config.given:
        check_client(config)
    else:
        config.required('required when strategy is set to Webhook')
    check_review_versions(versions, missing='')


def _stored(new: Obj) -> Iterator[Invalid]:
    versions = _versions(new)
    stored = status_of(new).get('storedVersions')
    if not stored:
        yield invalid('status.storedVersions', [], 'must have at least one stored version')
        return
    names_stored = set(stored)
    for version in versions:
        if version.get('storage') and version.get('name') not in names_stored:
            yield invalid('status.storedVersions', stored, f'must have the storage version {version.get("name")}')
    defined = {version.get('name') for version in versions}
    for i, name in enumerate(stored):
        if name not in defined:
            why = (
                f'missing from spec.versions; {name} was previously a storage version, and must remain in '
                f'spec.versions until a storage migration ensures no data remains persisted in {name} and removes '
                f'{name} from status.storedVersions'
            )
            yield invalid(f'status.storedVersions[{i}]', name, why)


def _served(crd: Obj, _now: datetime) -> str:
    served = [v for v in _versions(crd) if v['served']]
    return ','.join(sorted(v['name'] + '(storage)' if v['storage'] else v['name'] for v in served))


def _short_names(crd: Obj, _now: datetime) -> str:
    return ','.join(get_path(crd, 'spec.names.shortNames') or ())


_column = partial(PrinterColumn, gate=ungated.CRD_SCOPE_COLUMNS)
KIND = Kind(
    resource=Resource(
        'apiextensions.k8s.io', 'v1', 'customresourcedefinitions', 'CustomResourceDefinition', namespaced=False
    ),
    strategy=CustomResourceDefinitionStrategy(),
    short=('crd', 'crds'),
    categories=('api-extensions',),
    subresources=(StatusSubresource(),),
    columns=(
        _column('Scope', 'spec.scope', description='Cluster or Namespaced.'),
        _column('Versions', _served, description='Versions that are served.'),
        CREATED_AT,
        _column('Group', 'spec.group', priority=1, description='API group of the kind.'),
        _column('Kind', 'spec.names.kind', priority=1, description='The kind that is defined.'),
        _column('ShortNames', _short_names, priority=1, description='Short names of the resource.'),
        _column(
            'Established',
            lambda crd, _: condition_is(crd, 'Established'),
            'boolean',
            priority=1,
            description='Whether the kind is served.',
        ),
    ),
)
