"""Rules for the spec of a Job or a CronJob's template. Source: pkg/apis/batch/validation/validation.go."""

import re
from collections.abc import Collection

from kapi.kinds.base import fill_empty
from kapi.kinds.field import Field, unique
from kapi.kinds.podspec.spec import check_template
from kapi.kinds.podspec.warnings import warn_pod
from kapi.kinds.rules import CONDITION_STATES
from kapi.registry.broken import format_value
from kcore.meta import names
from kcore.meta.objects import Obj, get_path

_MANY_INDEXES = 100_000
_WITH_MANY_INDEXES_MAX = 10_000
_RULES_MAX = 20
_INDEX = re.compile(r'\+?[0-9]{1,18}')


def default_failure_rules(spec: Obj) -> None:
    for rule in get_path(spec, 'podFailurePolicy.rules') or ():
        for pattern in rule.get('onPodConditions') or ():
            fill_empty(pattern, status='True')


def check_job_spec(spec: Field) -> None:
    spec.not_negative('parallelism', 'completions', 'backoffLimit', 'backoffLimitPerIndex', 'maxFailedIndexes')
    spec.not_negative('activeDeadlineSeconds', 'ttlSecondsAfterFinished')
    failed = spec['maxFailedIndexes']
    if failed.given and 'backoffLimitPerIndex' not in spec:
        spec['backoffLimitPerIndex'].required('when maxFailedIndexes is specified')
    manager = spec['managedBy']
    if manager.given:
        manager.name(names.domain_prefixed_path)
        manager.max_bytes(63)
    mode = spec['completionMode']
    mode.one_of('NonIndexed', 'Indexed')
    if mode.value == 'Indexed':
        _indexed(spec, failed)
    else:
        per_index = ('backoffLimitPerIndex', 'maxFailedIndexes') if mode.value in {None, 'NonIndexed'} else ()
        for field in spec.present(*per_index, 'successPolicy'):
            field.invalid('requires indexed completion mode')
    if 'podFailurePolicy' in spec:
        _failure_rules(spec)
        spec['podReplacementPolicy'].one_of('Failed')
    else:
        spec['podReplacementPolicy'].one_of('Failed', 'TerminatingOrFailed')
    check_template(spec['template'])
    restart = spec['template']['spec']['restartPolicy']
    if restart.value == 'Always':
        restart.required('valid values: "OnFailure", "Never"')
    elif restart.value == 'OnFailure' and 'podFailurePolicy' in spec:
        restart.invalid('only "Never" is supported when podFailurePolicy is specified')
    else:
        restart.one_of('OnFailure', 'Never')


def _indexed(spec: Field, failed: Field) -> None:
    completions = spec['completions']
    spec['parallelism'].at_most(
        _MANY_INDEXES, f'must be less than or equal to {_MANY_INDEXES} when completion mode is Indexed'
    )
    failed.at_most(_MANY_INDEXES)
    if not completions.given:
        completions.required('when completion mode is Indexed')
        return
    failed.at_most(completions.number, 'must be less than or equal to completions')
    if 'backoffLimitPerIndex' in spec and completions.number > _MANY_INDEXES:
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
        bounds = {'specified completions': completions}
        indexes = rule['succeededIndexes']
        if indexes.given:
            indexes.max_bytes(64 * 1024)
            bounds['indexes in the specified succeededIndexes field'] = sum(
                map(len, check_indexes(indexes, completions))
            )
        for what, most in bounds.items():
            rule['succeededCount'].at_most(most, f'must be less than or equal to {most} (the number of {what})')


def check_indexes(field: Field, completions: int) -> list[range]:
    """Validate a list of completion indexes such as `0-2,5`, and return its intervals; none if it has an error."""
    intervals: list[range] = []
    try:
        for part in field.text.split(',') if field else ():
            interval = _interval(part, completions)
            if intervals:
                _increasing(intervals[-1][-1], interval.start)
            intervals.append(interval)
    except ValueError as error:
        field.invalid(f'error parsing {field.key}: {error}')
        return []
    return intervals


def _interval(text: str, completions: int) -> range:
    ends = text.split('-')
    if len(ends) > 2:
        rule = "an index interval can have at most two parts separated by '-'"
        raise ValueError(f'the fragment "{text}" violates the requirement that {rule}')
    for end in ends:
        if not _INDEX.fullmatch(end):
            raise ValueError(f'cannot convert string to integer for index: "{end}"')
        if int(end) >= completions:
            raise ValueError(f'too large index: "{end}"')
    if len(ends) == 2:
        _increasing(*map(int, ends))
    return range(int(ends[0]), int(ends[-1]) + 1)


def _increasing(previous: int, current: int) -> None:
    if previous >= current:
        raise ValueError(f'non-increasing order, previous: {previous}, current: {current}')


def _choice(field: Field, *supported: str) -> None:
    if field.require(f'valid values: [{" ".join(map(format_value, supported))}]'):
        field.one_of(*supported)


def _failure_rules(spec: Field) -> None:
    rules = spec['podFailurePolicy']['rules']
    rules.max_items(_RULES_MAX)
    containers = {c.get('name') for c in spec['template']['spec'].each('containers', 'initContainers')}
    for rule in rules:
        action = rule['action']
        codes = rule['onExitCodes']
        patterns = rule['onPodConditions']
        _choice(action, 'Count', 'FailIndex', 'FailJob', 'Ignore')
        if action.value == 'FailIndex' and 'backoffLimitPerIndex' not in spec:
            action.invalid('requires the backoffLimitPerIndex to be set')
        if codes.given:
            _exit_codes(codes, containers)
            if patterns:
                rule.wrong('specifying both OnExitCodes and OnPodConditions is not supported')
        elif not patterns:
            rule.wrong('specifying one of OnExitCodes and OnPodConditions is required')
        patterns.max_items(_RULES_MAX)
        for pattern in patterns:
            pattern['type'].matches(names.label_key)
            _choice(pattern['status'], *CONDITION_STATES)


def _exit_codes(codes: Field, containers: Collection[str]) -> None:
    _choice(codes['operator'], 'In', 'NotIn')
    name = codes['containerName']
    values = codes['values']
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
        spec.warn(
            'In Indexed Jobs with a number of completions higher than 10^5 and a parallelism higher than 10^4, '
            'Kubernetes might not be able to track completedIndexes when a big number of indexes fail'
        )
    warn_pod(spec['template'])
