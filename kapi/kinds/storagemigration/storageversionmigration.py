"""StorageVersionMigration: a request to store all objects of a resource again, in its present storage version.

Source: pkg/apis/storagemigration/validation/validation.go.
"""

import re
from datetime import datetime

from kapi.kinds.base import PlainStrategy
from kapi.kinds.field import Field
from kapi.kinds.rules import check_conditions
from kapi.registry.kind import Kind, PrinterColumn, StatusSubresource
from kapi.registry.strategy import RESET_FOR_STATUS, STATUS_OWNS_NO_METADATA
from kcore.meta import names
from kcore.meta.gvk import STORAGEVERSIONMIGRATIONS
from kcore.meta.objects import Obj, condition_is, spec_of, status_of

_VERSION = re.compile(r'[1-9][0-9]*')
_ENDS = {'Succeeded': 'Success', 'Failed': 'Failed'}
"""The conditions that end a migration, with their names in errors."""


class MigrationStrategy(PlainStrategy):
    unconditional_update = False
    status_keeps = RESET_FOR_STATUS
    unowned = STATUS_OWNS_NO_METADATA

    def check(self, obj: Field) -> None:
        plural = obj['spec']['resource']['resource']
        group = obj['spec']['resource']['group']
        if plural.require('resource is required to be set'):
            complaints = names.dns_1035_label(plural.text)
            if complaints:
                plural.invalid(','.join(complaints))
        if group:
            complaints = names.dns_subdomain(group.text)
            if complaints:
                group.invalid(','.join(complaints))

    def check_update(self, obj: Field) -> None:
        obj.immutable('spec')

    def check_status(self, status: Field) -> None:
        version = status['resourceVersion']
        conditions = status['conditions']
        if version and not _VERSION.fullmatch(version.text):
            version.invalid(f'resource version is not well formed: {version.text}')
        check_conditions(conditions)
        if version.old and version.changed:
            version.invalid('field is immutable')
        new = {'status': status.value}
        old = {'status': status.old}
        if all(condition_is(new, end) for end in _ENDS):
            conditions.invalid('Both success and failed conditions cannot be true at the same time')
        for end, name in _ENDS.items():
            if condition_is(old, end) and not condition_is(new, end):
                conditions.invalid(f'{name} condition cannot be set to false once it is true')


def _resource(obj: Obj, _now: datetime) -> str:
    named = spec_of(obj).get('resource') or {}
    return '.'.join(filter(None, (named.get('resource'), named.get('group'))))


def _state(obj: Obj, _now: datetime) -> str:
    true = [c['type'] for c in status_of(obj).get('conditions') or () if c.get('status') == 'True']
    return next((kind for kind in reversed(true) if kind in {'Running', *_ENDS}), 'Unknown')


KIND = Kind(
    resource=STORAGEVERSIONMIGRATIONS,
    strategy=MigrationStrategy(),
    subresources=(StatusSubresource(),),
    columns=(
        PrinterColumn('Resource', _resource, description='The resource whose objects are stored again.'),
        PrinterColumn('Status', _state, description='How far the migration has come.'),
    ),
    gate='StorageVersionMigrator',
)
