"""Plays many scenarios at once on one node of a cluster, and starts our clusters for that."""

import asyncio
import contextlib
import os
import secrets
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

from kclient.api import Client
from kclient.errors import ApiError, NotFound
from kcore.meta.gvk import EVENTS, NAMESPACES, NODES, PODS, Resource
from kcore.meta.objects import Obj, condition_is, name_of, namespace_of
from tests.lab.localcluster import OFFLINE
from tests.lab.upstream import SetupError
from tests.support.paths import ROOT
from tests.twin.clients import cluster_errors, connect
from tests.twin.pods import images
from tests.twin.pods.observations import Observations, observe
from tests.twin.pods.play import Play, Transcript, Venue
from tests.twin.pods.scenario import Scenario, build

IMAGE_SOURCES = ('--image-sources', 'catalogue,registry')
"""Overrides `OFFLINE` for real pods. Every image of a scenario names the twin's own registry, on loopback."""
KINDS_OF_PODS = {
    'namespaces': ('--sandbox', 'namespaces', *IMAGE_SOURCES),
    'tracing': ('--sandbox', 'tracing', *IMAGE_SOURCES),
    'simulated': ('--pods', 'simulated'),
}
"""The flags of `kctl cluster run` for each row of the result."""
AT_ONCE = 14
RACES_AT_ONCE = 3
OPENING = build(
    'pull the images',
    {
        'others': {name: {'image': f'{name}:1', 'securityContext': {'runAsUser': 0}} for name in images.CONFIGS},
        'steps': [{'until': 'settled'}, {'ever': 'ready'}],
    },
)
CLOSING = build('wait for the Events', {'steps': [{'until': 'ready, event Started'}]})
"""A node sends its Events in order, so those of all earlier pods have arrived when this pod's have."""


@contextlib.contextmanager
def our_cluster(kind: str, release: str, checkout: Path = ROOT, *, flags: Sequence[str] = ()) -> Iterator[Path]:
    """Run a cluster of one node from the code in `checkout`, and yield its kubeconfig."""
    command = [sys.executable, '-m', 'kctl', 'cluster', 'run', '--nodes', '1', '--kubernetes-version', release]
    command += [*KINDS_OF_PODS[kind], *flags]
    command += ['--', 'sh', '-c', 'echo "$KUBECONFIG"; exec cat']  # it lasts as its input does
    environment = {**os.environ, **OFFLINE, 'PYTHONPATH': str(checkout)}
    pipe = subprocess.PIPE
    with subprocess.Popen(command, cwd=checkout, env=environment, stdin=pipe, stdout=pipe, text=True) as cluster:
        kubeconfig = cluster.stdout.readline().strip()
        if not kubeconfig:
            raise SetupError(f'our cluster did not start with --pods {kind}')
        yield Path(kubeconfig)


class Stage:
    """A cluster on which scenarios are played. Its methods raise SetupError if it cannot be used."""

    def __init__(self, kubeconfig: Path, registry: str, *, at_once: int = AT_ONCE, simulated: bool = False) -> None:
        self._kubeconfig = kubeconfig
        self._registry = registry
        self._at_once = at_once
        self._simulated = simulated
        self._prefix = f'twin-{secrets.token_hex(3)}'
        self._plays: dict[str, Play] = {}
        """All plays so far, by their namespaces."""
        with cluster_errors(self._kubeconfig):
            self.node: Obj = asyncio.run(self._choose_node())

    def perform(self, scenarios: Sequence[Scenario]) -> dict[str, list[Transcript]]:
        """Play the scenarios. Returns a transcript for each try of each."""
        with cluster_errors(self._kubeconfig):
            return asyncio.run(self._perform(scenarios)) if scenarios else {}

    def observe(self, scenarios: Sequence[Scenario]) -> dict[str, Observations]:
        """Play the scenarios. Returns the observations of each."""
        transcripts = self.perform(scenarios)
        return {scenario.name: observe(scenario, transcripts[scenario.name]) for scenario in scenarios}

    def clear(self) -> None:
        """Delete the namespaces of all plays. That keeps a cluster busy, so it is not done between plays."""
        with cluster_errors(self._kubeconfig):
            asyncio.run(self._clear())

    async def _choose_node(self) -> Obj:
        async with connect(self._kubeconfig) as client:
            ready = [node for node in await client.list(NODES) if condition_is(node, 'Ready')]
        if not ready:
            raise SetupError('no node is Ready')
        return min(ready, key=lambda node: len(node['spec'].get('taints', ())))

    async def _clear(self) -> None:
        async with connect(self._kubeconfig) as client:
            for namespace in self._plays:
                with contextlib.suppress(NotFound):
                    await client.delete(NAMESPACES, namespace)

    async def _perform(self, scenarios: Sequence[Scenario]) -> dict[str, list[Transcript]]:
        async with connect(self._kubeconfig) as client, asyncio.TaskGroup() as group:
            venue = Venue(client, name_of(self.node), self._registry, self._simulated)
            watches = []
            for resource in (PODS, EVENTS):
                version = (await client.list(resource, limit=1)).resource_version
                watches.append(group.create_task(self._watch(client, resource, version)))
            if not self._plays:
                await self._pull_images(venue)
            # Times and rates need a calm node, so they come last. The timed scenarios mostly wait.
            timed = [s for s in scenarios if s.tries == 1 and s.needs_calm]
            others = [s for s in scenarios if s.tries == 1 and not s.needs_calm]
            races = [s for s in scenarios if s.tries > 1 for _ in range(s.tries)]
            plays = await self._play(venue, others, self._at_once)
            waiting = group.create_task(self._play(venue, timed, self._at_once))
            plays += await self._play(venue, races, RACES_AT_ONCE) + await waiting
            await self._play(venue, [CLOSING], 1)
            for watch in watches:
                watch.cancel()
        transcripts: dict[str, list[Transcript]] = {}
        for play in plays:
            transcripts.setdefault(play.scenario.name, []).append(play.transcript)
        return transcripts

    async def _pull_images(self, venue: Venue) -> None:
        [play] = await self._play(venue, [OPENING], 1)
        _, _, was_ready = play.transcript.results[-1]
        if not was_ready:
            warnings = [event['message'] for event in play.transcript.events.values() if event['type'] == 'Warning']
            raise SetupError(f'{venue.node} runs no image of {venue.registry}; see --registry. {"".join(warnings[:1])}')

    async def _play(self, venue: Venue, scenarios: Sequence[Scenario], at_once: int) -> list[Play]:
        places = asyncio.Semaphore(at_once)

        async def one(scenario: Scenario) -> Play:
            async with places:
                namespace = f'{self._prefix}-{len(self._plays):05}'
                play = self._plays[namespace] = Play(scenario, venue, namespace)
                try:
                    await play.run()
                except ApiError as error:
                    print(f'twin: {scenario.name}: {error}', file=sys.stderr)
                    play.transcript.results.append(('refused', 'a request', str(error.code)))
                return play

        return await asyncio.gather(*map(one, scenarios))

    async def _watch(self, client: Client, resource: Resource, version: str) -> None:
        """Pass every change to its play. An informer would not do, because it may skip versions."""
        while True:
            async for change in client.watch(resource, resource_version=version):
                if change.type == 'ERROR':
                    raise SetupError(f'the watch of {resource.plural} broke: {change.object["message"]}')
                version = change.object['metadata']['resourceVersion']
                if play := self._plays.get(namespace_of(change.object)):
                    play.hear(change)
