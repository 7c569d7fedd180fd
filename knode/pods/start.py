"""Starting a container: its image, its description by steps, its process.

Irreversible: a container starts by the pod's watch, which is checked again after its image and configuration were read.
"""

from dataclasses import replace

from kclient.errors import ClientError
from kcore.features import ungated
from kcore.meta.restarts import restart_policy
from knode.node.errors import ContainerConfigError, NodeError, RunError, SecurityLevelUnknown
from knode.pods import impossible
from knode.pods.cases import GapCase
from knode.pods.confinement import Confinement
from knode.pods.gaps import cases_of, gaps_of, has_files_below_image_volume
from knode.pods.host import NodeServices
from knode.pods.logs import collect_log, finish_logs, link_log
from knode.pods.model import SPEC_FIELD_OF_KIND, Start, WaitingReason
from knode.pods.pulls import Pulls
from knode.pods.state import PodState
from knode.pods.steps.order import steps
from knode.pods.steps.step import Container, Note
from knode.runtime.driver import ContainerRecord, ContainerSpec
from knode.runtime.facts import AttemptFacts
from knode.runtime.shim.contract import CONTAINER_VARIABLE

RETRY_S = 5.0
"""Pause before a container with a broken configuration is tried again."""
API_RETRY_S = 0.1
"""The first pause after a start for which the API gave no answer. It doubles up to RETRY_S."""


class Starter:
    """Starts the containers of one pod."""

    def __init__(self, host: NodeServices, state: PodState, pulls: Pulls, confinement: Confinement) -> None:
        self._host = host
        self._state = state
        self._pulls = pulls
        self._confinement = confinement
        self._steps = steps(host)
        self._api_pauses_s: dict[str, float] = {}
        """The next pause of each container that waits for the API."""

    async def start(self, action: Start) -> ContainerRecord | None:
        """Start a container and return the attempt, which may have failed; None if it waits (see `PodState.waits`)."""
        state = self._state
        name = action.container['name']
        try:
            self._confinement.check(action.container['image'])
            damage = await self._host.images.verify(action.container['image'])
            if damage:
                self._emit(action, 'Warning', 'ImageDamaged', damage)
            found = await self._pulls.images(action)
            if isinstance(found, WaitingReason):
                state.waits[name] = found
                return None
            if state.handle is None:
                return None
            container = Container(action.container, action.kind, self._confinement.image(found[0]), found[1])
            spec, notes = await self._describe(action, container)
        except ClientError as e:
            self._wait(name, 'CreateContainerConfigError', f'cannot read configuration: {e}', self._api_pause_s(name))
            return None
        except NodeError as e:
            self._refuse(action, e)
            return None
        state.waits.pop(name, None)
        self._api_pauses_s.pop(name, None)
        for note in notes:
            self._emit(action, note.level, note.reason, note.message)
        if action.attempt:  # the shim is about to delete the logs of old attempts
            await finish_logs(self._host, state.paths.log(name, action.attempt).parent)
        if state.ending:  # the pod was deleted or failed while its image or its configuration was read
            return None
        collect_log(self._host, state, spec.log)
        try:
            with self._host.metrics.operation('start_container', self._host.env.clock):
                record = await state.driver.start(state.handle, spec)
        except RunError as e:
            self._refuse(action, e)
            return None
        link_log(self._host, state, record)
        for gap in gaps_of(record.facts, spec.limits, state.driver.capabilities):
            self._host.record_gap(gap, state.pod)
        for case in cases_of(record.facts, spec.limits, state.driver.capabilities):
            self._host.record_pod_case(case, state.pod)
        self._announce(action, record)
        return record

    async def _describe(self, action: Start, container: Container) -> tuple[ContainerSpec, list[Note]]:
        state = self._state
        name = action.container['name']
        spec = ContainerSpec(
            id=self._host.env.new_uid().replace('-', '') + self._host.env.new_uid().replace('-', ''),
            name=name,
            attempt=action.attempt,
            argv=(),
            env={},
            cwd='/',
            log=str(state.paths.log(name, action.attempt)),
            runs_once=action.kind == 'ephemeral' or restart_policy(state.pod['spec'], action.container) == 'Never',
            tty=bool(action.container.get('tty')),
            stdin=bool(action.container.get('stdin')),
            staging=str(state.paths.root / 'staging' / name),
            facts=AttemptFacts(kind=action.kind, sandbox=state.sandbox, backoff_s=action.backoff_s, round=action.round),
        )
        notes: list[Note] = []
        for step in self._steps:
            spec, more = await step(state, container, spec)
            notes += more
        declares_volumes = bool(container.image.volumes)
        if declares_volumes and await self._host.env.disk.offload(has_files_below_image_volume, spec):
            self._host.record_pod_case(GapCase.BELOW_IMAGE_VOLUME, state.pod)
        mounted = tuple(image.id for image in container.volume_images.values())
        facts = replace(spec.facts, mounts=len(spec.mounts), volume_images=mounted)
        why = impossible.start_error(state.pod['spec'], action.container, spec.env, state.volume_files)
        return replace(spec, env={**spec.env, CONTAINER_VARIABLE: spec.id}, facts=facts, start_error=why), notes

    def _refuse(self, action: Start, error: NodeError) -> None:
        reason = 'CreateContainerConfigError' if isinstance(error, ContainerConfigError) else 'CreateContainerError'
        self._host.metrics.container_started(action.kind, reason)
        name = action.container['name']
        pause_s = self._api_pause_s(name) if isinstance(error, SecurityLevelUnknown) else RETRY_S
        self._wait(name, reason, str(error), pause_s)
        self._emit(action, 'Warning', 'Failed', f'Error: {error}')

    def _announce(self, action: Start, record: ContainerRecord) -> None:
        name = action.container['name']
        self._host.metrics.container_started(action.kind, '' if record.started_ns else 'RunContainerError')
        nameless = self._host.gates.is_enabled(ungated.START_EVENTS_WITHOUT_NAME)
        self._emit(action, 'Normal', 'Created', 'Container created' if nameless else f'Created container: {name}')
        if record.started_ns:
            self._emit(action, 'Normal', 'Started', 'Container started' if nameless else f'Started container {name}')
        else:
            self._emit(action, 'Warning', 'Failed', f'Error: {record.message}')

    def _now(self) -> float:
        return self._host.env.clock.wall().timestamp()

    def _api_pause_s(self, name: str) -> float:
        pause_s = self._api_pauses_s.get(name, API_RETRY_S)
        self._api_pauses_s[name] = min(2 * pause_s, RETRY_S)
        return pause_s

    def _wait(self, name: str, reason: str, message: str, pause_s: float) -> None:
        self._state.waits[name] = WaitingReason(reason, message, self._now() + pause_s)

    def _emit(self, action: Start, level: str, reason: str, message: str) -> None:
        name = action.container['name']
        where = SPEC_FIELD_OF_KIND[action.kind]
        self._host.emit(self._state.pod, level, reason, message, container=name, where=where)
