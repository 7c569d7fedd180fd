"""One finding about an object, and the helpers that all rules share."""

import shlex
from collections.abc import AsyncIterator, Iterable, Sequence
from dataclasses import dataclass
from difflib import get_close_matches
from typing import Literal

import orjson

from kapi.history.changes import Ref
from kapi.history.reader import Reader
from kapi.history.records import moment_of
from kcore.meta.gvk import EVENTS, PODS, Resource
from kcore.meta.objects import Obj, get_path, is_pod_finished, labels_of, namespace_of, uid_of
from kcore.meta.selectors import LabelSelector
from kcore.meta.times import age

Severity = Literal['problem', 'waiting', 'info']
SEVERITIES: tuple[Severity, ...] = ('problem', 'waiting', 'info')
NAMES_MAX = 5
COMPARED_MAX = 200
"""The most label sets that are compared with a selector, and the most characters of each."""


@dataclass(frozen=True, slots=True)
class Finding:
    ref: Ref
    reason: str
    message: str
    details: Sequence[str | None] = ()
    """The lines of evidence for the finding. Empty items are left out, here and in `advice`."""
    advice: Sequence[str] = ()
    severity: Severity = 'problem'
    table: Sequence[Sequence[str]] = ()
    """A table of evidence, whose first row names the columns."""
    output: Sequence[str] = ()
    """The last lines of a container's log."""

    def json(self) -> Obj:
        table = {'table': {'columns': self.table[0], 'rows': self.table[1:]}} if len(self.table) > 1 else {}
        output = {'output': self.output} if self.output else {}
        return {
            'reason': self.reason,
            'severity': self.severity,
            'object': self.ref.json(),
            'message': self.message,
            'details': [*filter(None, self.details)],
            'advice': [*dict.fromkeys(filter(None, self.advice))],
            **table,
            **output,
        }


Findings = AsyncIterator[Finding]


async def events_of(reader: Reader, obj: Obj) -> list[Obj]:
    """The Events about an object, newest first."""
    found = await reader.objects(EVENTS, namespace_of(obj) or 'default', containing=uid_of(obj))
    own = (event for event in found if get_path(event, 'involvedObject.uid') == uid_of(obj))
    return sorted(own, key=lambda event: -int(event['metadata']['resourceVersion']))


async def selected_pods(reader: Reader, namespace: str, selector: LabelSelector) -> list[Obj]:
    """The unfinished pods that a selector matches."""
    return [
        p for p in await reader.objects(PODS, namespace) if selector.matches(labels_of(p)) and not is_pod_finished(p)
    ]


async def closest_labels(reader: Reader, namespace: str, wanted: Obj) -> list[str]:
    """A sentence about the pod whose labels are most like the wanted ones, if there is one."""
    labels = [labels_of(pod) for pod in await reader.objects(PODS, namespace)]
    others = {pairs({k: v for k, v in found.items() if k in wanted} or found)[:COMPARED_MAX] for found in labels}
    close = get_close_matches(pairs(wanted)[:COMPARED_MAX], sorted(others)[:COMPARED_MAX], n=1)
    return [f'The closest labels on a pod are {text}.' for text in close]


def apply_command(resource: Resource, name: str, **fields: object) -> str:
    """A shell command that creates a cluster-scoped object."""
    obj = {'apiVersion': resource.api_version, 'kind': resource.kind, 'metadata': {'name': name}, **fields}
    return f'echo {shlex.quote(orjson.dumps(obj).decode())} | kctl apply -f -'


def ago(reader: Reader, timestamp: str | None) -> str:
    return f'{age(timestamp, moment_of(reader.now))} ago' if timestamp else 'earlier'


def listed(names: Iterable[str]) -> str:
    found = list(names)
    return ', '.join(found[:NAMES_MAX]) + (f' and {len(found) - NAMES_MAX} more' if len(found) > NAMES_MAX else '')


def pairs(labels: Obj) -> str:
    return ','.join(f'{key}={value}' for key, value in sorted(labels.items()))
