"""Plays one scenario in a namespace of its own, and writes down what a client sees."""

import asyncio
import contextlib
import json
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from yarl import URL

from kclient.api import Client, expect_success
from kclient.errors import NotFound
from kclient.model import WatchEvent
from kcore.meta.gvk import CONFIGMAPS, NAMESPACES, PODS, SECRETS, SERVICEACCOUNTS, SERVICES
from kcore.meta.objects import Obj, get_path, is_pod_finished, name_of
from tests.lab.waiting import until
from tests.twin.pods.conditions import holds, statuses
from tests.twin.pods.connections import UpgradeRefused, connect
from tests.twin.pods.scenario import MAIN, WAITING, Scenario
from tests.twin.pods.visits import STATUS, STDERR, STDOUT, Visit

RESOURCES = {resource.kind: resource for resource in (PODS, CONFIGMAPS, SECRETS, SERVICES)}
PATIENCE_S = 45
"""How long a step waits. In a scenario that needs a calm node, it waits twice as long."""
LOG_POLL_S = 0.3


@dataclass(frozen=True)
class Venue:
    """Where scenarios are played."""

    client: Client
    node: str
    registry: str
    simulated: bool


@dataclass
class Transcript:
    """All that was seen of one play, before anything is masked."""

    names: dict[str, str]
    """The names that differ between clusters, by their placeholders."""
    versions: list[Obj] = field(default_factory=list)
    """Each version of the pod that a watch has shown."""
    events: dict[str, Obj] = field(default_factory=dict)
    results: list[tuple[str, str, Any]] = field(default_factory=list)
    """The kind, the title and the value of each result of a step."""
    logs: dict[str, str] = field(default_factory=dict)
    """The log of each container, from the first look at which it was complete."""
    gone: bool = False


class Play:
    """One run of a scenario. Each method `step_VERB` is a step that scenarios can take."""

    def __init__(self, scenario: Scenario, venue: Venue, namespace: str) -> None:
        self.scenario = scenario
        self.transcript = Transcript({'NAMESPACE': namespace, 'REGISTRY': venue.registry})
        self._venue = venue
        self._client = venue.client
        self._namespace = namespace
        self._name = name_of(scenario.pod)
        self._changed = asyncio.Event()
        self._position = 0
        """The version of the pod that the steps have come to. They skip none, however late they run."""
        self._number = 0
        self._acted_at: float | None = None
        """When the previous step began, if that was a deletion or a command."""
        self._patience_s = 2 * PATIENCE_S if scenario.needs_calm else PATIENCE_S

    def hear(self, change: WatchEvent) -> None:
        """Take note of a change of a pod or an Event in the namespace."""
        obj = change.object
        obj['metadata'].pop('managedFields', None)
        if obj['kind'] == 'Pod' and name_of(obj) == self._name:
            self.transcript.versions.append({'metadata': obj['metadata'], 'status': obj['status']})
            self.transcript.gone = change.type == 'DELETED'
        elif obj['kind'] == 'Event' and obj['involvedObject'].get('kind') == 'Pod':
            self.transcript.events[name_of(obj)] = obj
        self._changed.set()

    async def run(self) -> None:
        """Create the objects, take the steps, and delete the pod. Raises ApiError if a request is refused."""
        await self._create_namespace()
        for obj in self.scenario.objects:
            await self.step_create(obj)
        pod = self.scenario.pod
        await self.step_create(pod | {'spec': pod['spec'] | {'nodeName': self._venue.node}})
        await self._wait(lambda: bool(self.transcript.versions))
        for verb, argument in self.scenario.steps:
            self._number += 1
            began = time.monotonic()
            await getattr(self, f'step_{verb}')(argument)
            self._acted_at = began if verb in ('delete', 'exec') else None
        await self.step_delete(None)
        await self._reach('gone')

    async def step_until(self, condition: str) -> None:
        if not await self._reach(condition):
            self._note('missed', condition, 'never')
        await self._read_logs()

    async def step_look(self, condition: str) -> None:
        await self.step_until(condition)
        self._note('look', condition, self._position)

    async def step_time(self, condition: str) -> None:
        began = self._acted_at or time.monotonic()  # so a late response to that request cannot shorten the time
        reached = await self._reach(condition)
        self._note('seconds', f'until {condition}', round(time.monotonic() - began, 1) if reached else 'never')

    async def step_wait(self, seconds: float) -> None:
        await asyncio.sleep(seconds)
        self._position = len(self.transcript.versions) - 1

    async def step_ever(self, condition: str) -> None:
        self._note('rate', f'ever {condition}', any(self._holds(condition, pod) for pod in self.transcript.versions))

    async def step_logged(self, text: str) -> None:
        self._note('rate', f'logged {text}', text in await self._log({}))

    async def step_field(self, path: str) -> None:
        self._note('field', path, json.dumps(get_path(self.transcript.versions[self._position], path), sort_keys=True))

    async def step_logs(self, options: Obj) -> None:
        self._note('log', json.dumps(options), await self._log(options))

    async def step_exec(self, command: str | list[str]) -> None:
        argv = ['/bin/sh', '-c', command] if isinstance(command, str) else command
        self._note('exec', argv[-1], await self._execute(MAIN, self._filled(argv)))

    async def step_forward(self, port: int) -> None:
        try:
            channels = await self._stream('portforward', [('ports', str(port))], b'GET / HTTP/1.0\r\n\r\n')
        except UpgradeRefused, TimeoutError:
            outcome = 'refused'
        else:
            answer, error = (channels[number][2:] for number in (0, 1))  # each channel begins with the port
            outcome = f'exit {int(bool(error))}: {answer.decode(errors="backslashreplace")[:15]}'
        self._note('exec', f'port-forward {port}', outcome)

    async def step_stream(self, description: Obj) -> None:
        visit = Visit(**description)
        pod = URL(self._client.server + PODS.path(self._namespace, self._name))
        visits = (visit.make(self._client, pod, protocol, self._patience_s) for protocol in visit.protocols)
        for protocol, seen in zip(visit.protocols, await asyncio.gather(*visits), strict=True):
            self._note('exec', f'stream over {protocol}', seen)

    async def step_fail(self, container: str) -> None:
        await self._execute(container, ['/bin/kill', '-USR1', '1'])

    async def step_finish(self, container: str) -> None:
        await self._execute(container, ['/bin/kill', '-USR2', '1'])

    async def step_create(self, obj: Obj) -> None:
        path = RESOURCES[obj['kind']].path(self._namespace)
        body = self._filled({'apiVersion': 'v1', **obj})
        await expect_success(await self._client.request('POST', path, body=body, params={'fieldValidation': 'Strict'}))

    async def step_patch(self, patch: Obj) -> None:
        body = self._filled(patch)
        resource = RESOURCES[body.pop('kind', 'Pod')]
        name = body.pop('name', self._name)
        subresource = body.pop('subresource', None)
        await self._client.patch(resource, name, body, self._namespace, kind='strategic', subresource=subresource)

    async def step_delete(self, grace_period_s: int | None) -> None:
        with contextlib.suppress(NotFound):
            await self._client.delete(PODS, self._name, self._namespace, grace_period_s=grace_period_s)

    async def _create_namespace(self) -> None:
        """Create the namespace, and wait for the objects that controllers put there, which every pod needs."""
        await self._client.create(NAMESPACES, {'metadata': {'name': self._namespace}})
        for resource, name in ((SERVICEACCOUNTS, 'default'), (CONFIGMAPS, 'kube-root-ca.crt')):
            selector = f'metadata.name={name}'
            changes = self._client.watch(
                resource,
                self._namespace,
                resource_version='0',
                field_selector=selector,
                timeout_s=PATIENCE_S,
                bookmarks=False,
            )
            async with contextlib.aclosing(changes):
                await anext(changes, None)

    def _note(self, kind: str, title: str, value: Any) -> None:
        self.transcript.results.append((kind, f'step {self._number}, {title}', value))

    def _filled(self, obj: Any) -> Any:
        text = json.dumps(obj)
        for placeholder, name in self.transcript.names.items():
            text = text.replace(placeholder, name)
        return json.loads(text)

    def _holds(self, condition: str, pod: Obj) -> bool:
        events = self.transcript.events.values()
        if condition == 'settled':
            outcomes = ('ended', 'stuck', 'ready') if self.scenario.stays else ('ended', 'stuck')
            return any(holds(outcome, pod, events) for outcome in outcomes)
        return holds(condition, pod, events)

    async def _wait(self, done: Callable[[], bool]) -> bool:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self._patience_s):
                while not done():
                    self._changed.clear()
                    await self._changed.wait()
        return done()

    async def _reach(self, condition: str) -> bool:
        """Advance to the first version of the pod for which the condition holds. Returns whether there is one."""
        versions = self.transcript.versions
        if condition == 'gone':
            return await self._wait(lambda: self.transcript.gone)
        if condition.startswith('log '):
            text = condition.removeprefix('log ')
            return text in await self._log_with(text, MAIN)

        def advance() -> bool:
            while not self._holds(condition, versions[self._position]):
                if self._position == len(versions) - 1:
                    return False
                self._position += 1
            return True

        await self._wait(lambda: advance() or is_pod_finished(versions[-1]))
        return advance()

    async def _read_logs(self) -> None:
        """Keep the logs that are complete. Waiting for a standard program's also ensures that it handles signals."""
        if self._venue.simulated or self.transcript.gone:
            return
        for name, status in statuses(self.transcript.versions[self._position]).items():
            if name in self.scenario.standard:
                if 'running' in status['state']:
                    self.transcript.logs.setdefault(name, await self._log_with(WAITING, name))
            elif 'terminated' in status['state'] and name not in self.transcript.logs:
                self.transcript.logs[name] = await self._log({'container': name})

    async def _log_with(self, text: str, container: str) -> str:
        """The log of a container once it has `text`, or when that can no longer be expected."""
        read = partial(self._log, {'container': container})

        def is_final(log: str) -> bool:
            return text in log or is_pod_finished(self.transcript.versions[-1])

        try:
            return await until(read, is_final, within_s=self._patience_s, every_s=LOG_POLL_S, failure=TimeoutError)
        except TimeoutError:
            return await read()  # what it lacks shows as a difference

    async def _log(self, options: Obj) -> str:
        params = {key: str(value).lower() for key, value in ({'container': MAIN} | options).items()}
        async with await self._client.request('GET', self._path('log'), params=params) as response:
            text = (await response.read()).decode(errors='backslashreplace')
        return text if response.ok else f'refused with {response.status}'

    def _path(self, subresource: str) -> str:
        return PODS.path(self._namespace, self._name, subresource)

    async def _execute(self, container: str, argv: list[str]) -> str:
        """Run a command as `kubectl exec` does. Returns its exit code and output, or `refused`."""
        params = [('container', container), ('stdout', 'true'), ('stderr', 'true'), *(('command', a) for a in argv)]
        try:
            channels = await self._stream('exec', params)
        except UpgradeRefused:
            return 'refused'
        except TimeoutError:
            return 'no answer'
        status = json.loads(channels[STATUS] or '{}')
        output = (channels[STDOUT] + channels[STDERR]).decode(errors='backslashreplace')
        if status.get('reason') == 'NonZeroExitCode':
            return f'exit {status["details"]["causes"][0]["message"]}: {output}'
        return f'exit 0: {output}' if status.get('status') == 'Success' else 'refused'

    async def _stream(self, subresource: str, params: list[tuple[str, str]], first: bytes = b'') -> dict[int, bytes]:
        """Open a WebSocket, send `first`, and read all channels. Raises UpgradeRefused and TimeoutError."""
        url = URL(self._client.server + self._path(subresource)).with_query(params)
        async with asyncio.timeout(PATIENCE_S), connect(self._client, url, 'v4', {}) as connection:
            if first:
                with contextlib.suppress(ConnectionError):  # the node has ended the stream, and a channel says why
                    await connection.send(0, first)
            while await connection.receive():
                pass
        return connection.received
