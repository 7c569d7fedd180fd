"""Rules for the spec of a Job or a CronJob's template. Source: pkg/apis/batch/validation/validation.go."""

from __future__ import annotations

import re
from collections.abc import Collection

from kapi.kinds import formats
from kapi.kinds.field import Field, unique
from kapi.kinds.podspec.spec import check_template
from kapi.kinds.podspec.warnings import warn_pod
from kapi.kinds.rules import CONDITION_STATES
from kcore.meta import names

_MANY_INDEXES = 100_000
_WITH_MANY_INDEXES_MAX = 10_000
_RULES_MAX = 20
_INTERVAL = re.compile('([0-9]{1,10})(?:-([0-9]{1,10}))?')


def check_job_spec(spec: Field) -> None:
    spec.not_negative('parallelism', 'completions', 'backoffLimit', 'backoffLimitPerIndex', 'maxFailedIndexes')
    spec.not_negative('activeDeadlineSeconds', 'ttlSecondsAfterFinished')
    spec['managedBy'].if_set(formats.domain_prefixed_path)
    spec['managedBy'].max_bytes(63)
    spec['completionMode'].one_of('Indexed', 'NonIndexed')
    if spec.get('completionMode') == 'Indexed':
        _indexed(spec)
    else:
        for field in spec.present('backoffLimitPerIndex', 'maxFailedIndexes', 'successPolicy'):
            field.invalid('requires indexed completion mode')
    check_template(spec['template'])
    restart = spec['template']['spec']['restartPolicy']
    if restart.value == 'Always':
        restart.required('valid values: "OnFailure", "Never"')
    if 'podFailurePolicy' not in spec:
        spec['podReplacementPolicy'].one_of('Failed', 'TerminatingOrFailed')
        return
    spec['podReplacementPolicy'].one_of('Failed')
    if restart.value == 'OnFailure':
        restart.invalid('only "Never" is supported when podFailurePolicy is specified')
    _failure_rules(spec)


def _indexed(spec: Field) -> None:
    completions, failed = spec['completions'], spec['maxFailedIndexes']
    if not completions.given:
        completions.required('when completion mode is Indexed')
        return
    spec['parallelism'].at_most(
        _MANY_INDEXES, f'must be less than or equal to {_MANY_INDEXES} when completion mode is Indexed'
    )
    failed.at_most(completions.number, 'must be less than or equal to completions')
    if 'backoffLimitPerIndex' not in spec:
        if failed.given:
            spec['backoffLimitPerIndex'].required('when maxFailedIndexes is specified')
    elif completions.number > _MANY_INDEXES:
        if not failed.given:
            failed.required(f'must be specified when completions is above {_MANY_INDEXES}')
        when = f'when completions are above {_MANY_INDEXES} and used with backoff limit per index'
        for field in (spec['parallelism'], failed):
            field.at_most(_WITH_MANY_INDEXES_MAX, f'must be less than or equal to {_WITH_MANY_INDEXES_MAX} {when}')
    if 'successPolicy' in spec:
        _success_rules(spec['successPolicy']['rules'], completions.number)


def _success_rules(rules: Field, completions: int) -> None:
    rules.require('at least one rules must be specified when the successPolicy is specified')
    rules.max_items(_RULES_MAX)
    for rule in rules:
        rule.require('at least one of succeededCount or succeededIndexes must be specified')
        rule.not_negative('succeededCount')
        most, what = completions, 'specified completions'
        if (indexes := rule['succeededIndexes']).given:
            indexes.max_bytes(64 * 1024)
            most, what = (
                sum(map(len, check_indexes(indexes, completions))),
                'indexes in the specified succeededIndexes field',
            )
        rule['succeededCount'].at_most(most, f'must be less than or equal to {most} (the number of {what})')


def check_indexes(field: Field, completions: int) -> list[range]:
    """The intervals of a text such as `0-2,5`, up to its first error."""
    intervals: list[range] = []
    for part in field.text.split(',') if field else ():
        if not (found := _INTERVAL.fullmatch(part)):
            problem = 'cannot convert string to integer for index'
        elif (last := int(found[2] or found[1])) >= completions:
            problem = 'too large index'
        elif (first := int(found[1])) < (intervals[-1].stop if intervals else 0) or (found[2] and first >= last):
            problem = 'non-increasing order'
        else:
            intervals.append(range(first, last + 1))
            continue
        field.invalid(f'error parsing {field.key}: {problem}: "{part}"')
        break
    return intervals


def _failure_rules(spec: Field) -> None:
    rules = spec['podFailurePolicy']['rules']
    rules.max_items(_RULES_MAX)
    containers = {c.get('name') for c in spec['template']['spec'].each('containers', 'initContainers')}
    for rule in rules:
        action, codes, patterns = rule['action'], rule['onExitCodes'], rule['onPodConditions']
        action.choice('Count', 'FailIndex', 'FailJob', 'Ignore')
        if action.value == 'FailIndex' and 'backoffLimitPerIndex' not in spec:
            action.invalid('requires the backoffLimitPerIndex to be set')
        if codes.given:
            _exit_codes(codes, containers)
            if patterns:
                rule.invalid('specifying both OnExitCodes and OnPodConditions is not supported')
        elif not patterns:
            rule.invalid('specifying one of OnExitCodes and OnPodConditions is required')
        patterns.max_items(_RULES_MAX)
        for pattern in patterns:
            pattern['type'].matches(names.label_key)
            pattern['status'].choice(*CONDITION_STATES)


def _exit_codes(codes: Field, containers: Collection[str]) -> None:
    codes['operator'].choice('In', 'NotIn')
    name, values = codes['containerName'], codes['values']
    if name.given and name.value not in containers:
        name.invalid('must be one of the container or initContainer names in the pod template')
    if not values:
        values.invalid('at least one value is required')
    elif values.value != sorted(values.value):
        values.invalid('must be ordered')
    values.max_items(255)
    unique(values)
    for value in values:
        if not value and codes.get('operator') == 'In':
            value.invalid('must not be 0 for the In operator')


def warn_job_spec(spec: Field) -> None:
    large = spec['completions'].number > _MANY_INDEXES and spec['parallelism'].number > _WITH_MANY_INDEXES_MAX
    if large and spec.get('completionMode') == 'Indexed':
        spec.warn('with over 10^5 completions and a parallelism over 10^4, completedIndexes may outgrow the status')
    warn_pod(spec['template'])
