"""Which migration runs, and the statuses of a migration and of its CRD. Pure.

Source: pkg/controller/storageversionmigrator/migrationrunner.go.
"""

from collections.abc import Iterable
from datetime import datetime
from typing import NamedTuple

from kcore.meta.objects import Obj, condition_is, get_condition, name_of, status_of
from kcore.meta.times import format_time

RUNNING = 'Running'
SUCCEEDED = 'Succeeded'
FAILED = 'Failed'
MIGRATING = 'StorageMigrating'
_TRIMMED = 'The migration has succeeded and the stored versions have been updated'
_NOT_TRIMMED = 'The migration has succeeded but the stored versions have not been updated due to a generation mismatch'


class Condition(NamedTuple):
    """A condition without its time."""

    type: str
    status: str
    reason: str
    message: str


def resource_name(migration: Obj) -> str:
    """The migrated resource as `plural.group`, which is also the name of its CRD."""
    named = migration['spec']['resource']
    return '.'.join(filter(None, (named['resource'], named.get('group'))))


def has_ended(migration: Obj) -> bool:
    return condition_is(migration, SUCCEEDED) or condition_is(migration, FAILED)


def whose_turn(migrations: Iterable[Obj]) -> Obj | None:
    """Of the migrations of one resource, the one that runs, or else the oldest that waits."""
    unfinished = (one for one in migrations if condition_is(one, RUNNING) or not has_ended(one))
    return min(unfinished, key=_place, default=None)


def _place(migration: Obj) -> tuple[bool, str, str]:
    return not condition_is(migration, RUNNING), migration['metadata']['creationTimestamp'], name_of(migration)


def with_condition(obj: Obj, said: Condition, now: datetime) -> Obj:
    """The object's whole status with this condition."""
    new: Obj = {**said._asdict(), 'lastTransitionTime': format_time(now)}
    generation = obj['metadata'].get('generation')
    if generation:
        new['observedGeneration'] = generation
    conditions = {held['type']: held for held in status_of(obj).get('conditions') or ()}
    return {**status_of(obj), 'conditions': [*(conditions | {said.type: new}).values()]}


def crd_afterwards(crd: Obj, migration: Obj, now: datetime) -> Obj:
    """The CRD's status after a migration. If its spec has changed meanwhile, objects may have any version again."""
    if not condition_is(migration, SUCCEEDED):
        return with_condition(crd, Condition(MIGRATING, 'False', 'MigrationFailed', 'The migration has failed'), now)
    unchanged = (get_condition(crd, MIGRATING) or {}).get('observedGeneration') == crd['metadata']['generation']
    text = _TRIMMED if unchanged else _NOT_TRIMMED
    status = with_condition(crd, Condition(MIGRATING, 'False', 'MigrationSucceeded', text), now)
    if unchanged:
        status['storedVersions'] = [version['name'] for version in crd['spec']['versions'] if version.get('storage')]
    return status
