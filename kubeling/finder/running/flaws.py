"""Finds work that the operator has left undone when the cluster is at rest. This needs no second run."""

import re
from collections.abc import Iterator, Sequence
from http import HTTPStatus

from kcore.meta.objects import Obj, controller_of, deleting, get_condition, get_path, spec_of, status_of, uid_of
from kubeling.finder.judging.health import behind, explains_a_halt
from kubeling.finder.judging.records import Effect, Event, Item, Key, State
from kubeling.finder.model import short, without_padding
from kubeling.finder.results import Severity
from kubeling.finder.running.cluster import FinderCluster
from kubeling.testing import Call

MESSAGE_CHARS_MAX = 250
_FINAL = frozenset(
    {
        HTTPStatus.BAD_REQUEST,
        HTTPStatus.FORBIDDEN,
        HTTPStatus.REQUEST_ENTITY_TOO_LARGE,
        HTTPStatus.UNSUPPORTED_MEDIA_TYPE,
        HTTPStatus.UNPROCESSABLE_ENTITY,
    }
)
"""The answers to a write that a retry of the same write gets again."""
_REFUSED_NAME = re.compile(r'"([^"]*)" is (?:invalid|forbidden): ')
VALUE_CHARS_MAX = 60
_VALUE = re.compile(r'(?<=value: )(?:"(?:[^"\\]|\\.)*"|[\w.&]*[{\[].*?[}\]])(?=: )', re.DOTALL)
"""A refused text, list or object, which the API server prints before its reason."""
_WORKLOADS = ('apps/replicasets', 'apps/statefulsets', 'apps/daemonsets', 'batch/jobs')
_HINDRANCES = frozenset({'FailedCreate', 'FailedMount', 'Failed', 'InspectFailed'})
"""The reasons of the Events that say why a pod is not created or not started."""
_MISSING_CLAIM = re.compile(r'persistentvolumeclaim "[^"]+" not found')
"""The scheduler's only complaint that can be the operator's fault. The others depend on the cluster."""


def lacks_right(call: Call) -> bool:
    """Whether RBAC refused a request. Admission answers with 403 too."""
    words = (f'cannot {call.verb} resource', 'attempting to grant')
    return call.status == HTTPStatus.FORBIDDEN and any(word in call.message for word in words)


def refused_writes(calls: Sequence[Call], events: Sequence[Event], state: State) -> Iterator[Effect]:
    """The writes that the API server refused, and that the operator did not get through in another way."""
    last: dict[tuple[str, str, str], Call] = {}
    for call in calls:
        is_write = call.verb in {'create', 'update', 'patch'} and 'dryRun' not in call.request.info.query
        if is_write and call.resource != 'events' and call.status:
            named = _REFUSED_NAME.search(call.message)  # the URL of a create has no name
            last[call.resource, call.namespace, call.name or (named[1] if named else '')] = call
    present = {_as_requested(item.key) for item in state.values()}
    replaced_s = {_as_requested(event.key): event.time_s for event in events if event.change in {'create', 'delete'}}
    deleted = {_as_requested(event.key) for event in events if event.change == 'delete'}
    for (resource, namespace, name), call in last.items():
        key = Key(resource.partition('/')[0], namespace, name)
        # A CRD without the subresource answers a write of the status with 404.
        has_no_status = call.status == HTTPStatus.NOT_FOUND and resource.endswith('/status') and key in present
        if not (call.status in _FINAL or has_no_status) or lacks_right(call) or 'being terminated' in call.message:
            continue
        is_needless = call.verb == 'create' and key in present  # validation comes before "already exists"
        is_overtaken = key in deleted and (key not in present or replaced_s[key] >= call.time.timestamp())
        if is_needless or (is_overtaken and call.verb != 'create'):
            continue
        cause = _cause(call.message)
        text = f'the API server refuses to {call.verb} {key}: {cause}'
        # The refused field tells bugs apart. The name cannot, since that of a refused object may be random.
        mark = re.split(r'[:"\d]', cause)[0]
        yield Effect(Severity.WRONG_STATE, 'refused', text, Key(key.resource), mark)


def _as_requested(key: Key) -> Key:
    return key._replace(resource=short(key.resource))


def _cause(message: str) -> str:
    """The part of an error after the object's name."""
    cause = _REFUSED_NAME.split(without_padding(message), maxsplit=1)[-1]
    if cause.startswith('['):  # a list of several errors
        cause = cause[1:].removesuffix(']')
    return _VALUE.sub(_shortened, cause)[:MESSAGE_CHARS_MAX]


def _shortened(value: re.Match[str]) -> str:
    text = value[0]
    return text if len(text) <= VALUE_CHARS_MAX else f'{text[:VALUE_CHARS_MAX]}…{text[-1]}'


def unobserved(state: State) -> Iterator[Effect]:
    """The objects whose status is about an earlier generation, and gives no reason for that."""
    for item in state.values():
        if item.observed == 'behind' and not explains_a_halt(item.fields):
            yield behind(item.key)


def unstartable(cluster: FinderCluster, state: State) -> Iterator[Effect]:
    """The operator's children whose pods are refused, or wait for something that does not exist."""
    objects = {uid_of(obj): obj for resource in ('pods', *_WORKLOADS) for obj in cluster.stored(resource)}
    waiting = {uid for uid, obj in objects.items() if _is_waiting(obj) and not deleting(obj)}
    if not waiting:
        return
    messages = {
        event['involvedObject']['uid']: event.get('message', '')
        for event in sorted(cluster.stored('events'), key=lambda event: event.get('lastTimestamp') or '')
        if event.get('reason') in _HINDRANCES and get_path(event, 'involvedObject.uid') in waiting
    }
    messages |= {uid: claim for uid in sorted(waiting) if (claim := _missing_claim(objects[uid]))}
    for uid, message in messages.items():
        child = _child_above(uid, objects, state)
        if child is None:
            continue
        text = f'the pods of {child.key} can never start: {_cause(message)}'
        severity = Severity.NOTE if _is_left_to_the_user(message, state) else Severity.WRONG_STATE
        yield Effect(severity, 'unstartable', text, child.key)


def _missing_claim(obj: Obj) -> str:
    """The scheduler's words if a pod waits for a claim that does not exist."""
    missing = _MISSING_CLAIM.search((get_condition(obj, 'PodScheduled') or {}).get('message', ''))
    return missing[0] if missing else ''


def _is_waiting(obj: Obj) -> bool:
    """Whether a pod has not started, or a workload lacks pods."""
    status = status_of(obj)
    match obj['kind']:
        case 'Pod':
            return status.get('phase') == 'Pending'
        case 'Job':
            return not (status.get('active') or status.get('conditions'))
        case 'DaemonSet':
            return bool(status.get('currentNumberScheduled', 0) < status.get('desiredNumberScheduled', 0))
    return bool(status.get('replicas', 0) < spec_of(obj).get('replicas', 1))


def _child_above(uid: str, objects: dict[str, Obj], state: State) -> Item | None:
    """The nearest object that the operator created: this one, its controller, or the controller of that."""
    for _ in ('pod', 'ReplicaSet', 'Deployment'):
        if uid in state and state[uid].creator == 'operator':
            return state[uid]
        owner = controller_of(objects[uid]) if uid in objects else None
        uid = owner['uid'] if owner else ''
    return None


def _is_left_to_the_user(message: str, state: State) -> bool:
    """Whether the missing object is one that a sample names. Then the manifests probably lack it."""
    missing = re.search(r'"([^"]+)" not found|with name (\S+) was found', message)
    if not missing:
        return False
    given = (item.fields.items() for item in state.values() if item.creator == 'scenario')
    name = missing[1] or missing[2]
    return any(value == name and path.startswith('spec') for fields in given for path, value in fields)
