"""Explains why a wait timed out: what `kctl why` knows, the last log lines, and the latest warning events."""

from collections.abc import Awaitable, Callable, Iterator, Sequence
from http import HTTPStatus
from textwrap import indent

import orjson

from kapi.storage.cache import Cache
from kclient.errors import ApiError
from kcore.meta.gvk import PODS, Resource
from kcore.meta.objects import Obj, condition_is, name_of, namespace_of, status_of, uid_of
from kubeling.testing.calls import Call
from kubeling.testing.clock import Clock
from kubeling.text import explanations

OBJECTS_SHOWN = 3
LINES_SHOWN = 8
CALLS_SEARCHED = 10_000
_FINAL_STATUSES = {HTTPStatus.BAD_REQUEST, HTTPStatus.FORBIDDEN, HTTPStatus.UNPROCESSABLE_ENTITY}
ANSWER_S = 5.0
"""The time limit for all requests of one diagnosis together. The store or a node may be down."""
Subject = tuple[Resource, str | None, str]
"""The resource, the namespace and the name of an object, which need not exist."""


class Diagnosis:
    def __init__(self, cache: Cache, read: Callable[..., Awaitable[bytes]]) -> None:
        self._cache = cache
        self._read = read
        self._sections: list[str] = []

    async def of(self, subjects: Sequence[Subject], clock: Clock) -> str:
        """The text to append to the assertion's message."""
        if not await clock.wait(self._ask(subjects[:OBJECTS_SHOWN]), ANSWER_S):
            self._sections.append('the cluster did not answer all questions about the cause')
        self._add('latest warning events', '\n'.join(list(self._warnings())[-LINES_SHOWN:]))
        return ''.join(f'\n{section}' for section in self._sections)

    def troubled_pods(self, namespace: str | None) -> list[Subject]:
        pods = (pod for pod in self._stored('/registry/pods/') if namespace in {None, namespace_of(pod)})
        return [(PODS, namespace_of(pod), name_of(pod)) for pod in pods if not _is_well(pod)]

    async def _ask(self, subjects: Sequence[Subject]) -> None:
        for resource, namespace, name in subjects:
            findings = await self._why(resource, namespace, name)
            if not any(finding.get('output') for finding in findings):
                for pod in self._pods_of(resource, namespace, name)[:OBJECTS_SHOWN]:
                    await self._logs(pod)

    async def _why(self, resource: Resource, namespace: str | None, name: str) -> list[Obj]:
        try:
            answer = orjson.loads(await self._read(f'/kubeling/why{resource.path(namespace, name)}'))
        except ApiError as e:
            self._add('kctl why failed', '' if e.code == 404 else e.message)
            return []
        self._add(f'kctl why {resource.kind.lower()}/{name}', '\n'.join(explanations.explanation_lines(answer)))
        return list(answer['findings'])

    async def _logs(self, pod: Obj) -> None:
        for status in status_of(pod).get('containerStatuses') or ():
            if 'waiting' not in status['state'] or status.get('lastState'):
                params = {'container': status['name'], 'tailLines': str(LINES_SHOWN)}
                try:
                    text = await self._read(PODS.path(namespace_of(pod), name_of(pod), 'log'), params=params)
                except ApiError as e:
                    text = f'(not available: {e.message})'.encode()
                self._add(f'last log lines of pod/{name_of(pod)}, {status["name"]}', text.decode(errors='replace'))

    def _pods_of(self, resource: Resource, namespace: str | None, name: str) -> list[Obj]:
        """The pod itself, or the pods that the object owns directly or indirectly. Troubled ones come first."""
        objects = [obj for obj in self._stored('/registry/') if 'kind' in obj]
        wanted = resource.kind, namespace or '', name
        found = new = {uid_of(obj) for obj in objects if (obj['kind'], namespace_of(obj), name_of(obj)) == wanted}
        while new:
            owners = ((obj, obj['metadata'].get('ownerReferences') or ()) for obj in objects)
            new = {uid_of(obj) for obj, refs in owners if any(ref['uid'] in new for ref in refs)} - found
            found = found | new
        return sorted((pod for pod in self._stored('/registry/pods/') if uid_of(pod) in found), key=_is_well)

    def _warnings(self) -> Iterator[str]:
        for event in self._stored('/registry/events/'):
            about = event.get('involvedObject')
            if event.get('type') != 'Normal' and about:
                yield f'{about.get("kind")}/{about.get("name")}: {event.get("reason")}: {event.get("message")}'

    def _stored(self, prefix: str) -> list[Obj]:
        """The objects below a prefix, in the order of their last changes."""
        entries = (entry for resource in self._cache.under(prefix) for entry in resource.entries.values())
        return [entry.obj for entry in sorted(entries, key=lambda entry: entry.rv)]

    def _add(self, title: str, text: str) -> None:
        if text.strip():
            self._sections.append(f'{title}:\n{indent(text.rstrip(), "  ")}')


def refused_calls(calls: Sequence[Call]) -> str:
    """The section on the latest requests that no retry will cure. An operator often only logs such an error."""
    refused = (call for call in calls[-CALLS_SEARCHED:] if call.status in _FINAL_STATUSES)
    latest = dict.fromkeys(f'{call.verb} {call.resource}: {call.status} {call.message}' for call in refused)
    lines = '\n'.join(list(latest)[-OBJECTS_SHOWN:])
    return lines and f'latest refused requests of your code:\n{indent(lines, "  ")}'


def _is_well(pod: Obj) -> bool:
    return condition_is(pod, 'Ready') or status_of(pod).get('phase') == 'Succeeded'
