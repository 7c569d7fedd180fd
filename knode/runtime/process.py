"""The `process` driver: containers are processes under one shim a pod, in an image or in the files of the machine.

A shim that dies takes its containers with it. Where it does not lead a PID namespace, their detached processes are
found by a mark in their environment and killed before the pod gets a new sandbox, and at the agent's start for unknown
pods.

Irreversible: a shim is killed if its pid and start time match, and it refuses connections or hangs for 30 s although
it is resumed. As an exception to the rules, this acts on a failed read, also before the list of pods.
"""

import asyncio
import os
import re
import signal
import socket
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import orjson
import structlog

from kcore.contracts.programs import is_stand_in, stand_in_hint
from kcore.env import Env
from knode.network.netns.networks import PodNetworks
from knode.network.traced import AnyNetworks, TracedNetwork
from knode.node.errors import RunError, ShimError, ShimGone
from knode.node.hierarchies import Hierarchies
from knode.node.linux import host, userns
from knode.node.linux.userns import UserIdMode
from knode.runtime import reach, remains, requests, usage
from knode.runtime.cgroups import Cgroups
from knode.runtime.driver import (
    UNSEEN_CODE,
    UNSEEN_REASON,
    Attachment,
    Capabilities,
    ContainerRecord,
    ContainerSpec,
    Handle,
    Limits,
    SandboxSpec,
    Stats,
    Streams,
)
from knode.runtime.facts import AttemptFacts
from knode.runtime.limiter import Limiter
from knode.runtime.networked import Networked, TracedNetworked
from knode.runtime.shim.contract import SOCKET_FILE
from knode.runtime.shim.liveness import is_running
from knode.runtime.shim.oom import OOM_KILLED, had_oom_kill
from knode.runtime.shim.state import STATE_FILE, ShimState, entry, latest
from knode.runtime.shim_client import FdChannel, ShimConnection
from knode.runtime.zygote import Zygote

log = structlog.get_logger('knode.process')

REMOVE_TIMEOUT_S = 10.0
"""How long a shim may take to kill everything before it is killed itself."""
NS_PER_S = 1_000_000_000
OLD_SHIM = 'this pod still has the shim of an earlier release; replace the pod'
"""Why a shim of protocol 1 gets no new process: it would run it without its image, its user or its mounts."""

_MISSING_FILE = re.compile(r'process: (exec|chdir).*(not found in \$PATH|no such file or directory)$')
"""Matches the shim's errors for a program or a working directory that does not exist."""


def _explained(error: str, facts: AttemptFacts) -> str:
    """The error of a start or an exec. If a stand-in lacks a file, the text says that it is one."""
    if is_stand_in(facts.image_id) and _MISSING_FILE.search(error):
        return f'{error}. {stand_in_hint(facts.image)}'
    return error


class _Pod:
    """The driver's connection to one pod's shim, and the records of its containers."""

    def __init__(self, handle: Handle, changed: Callable[[], None], cgroups: Cgroups) -> None:
        self.handle = handle
        self.changed = changed
        self.cgroups = cgroups
        self.records: dict[str, ContainerRecord] = {}
        self.connection: ShimConnection | None = None
        self.is_old = False
        """Whether the shim speaks protocol 1."""
        self.lost = asyncio.Event()

    def on_event(self, event: Mapping[str, Any]) -> None:
        if event['event'] == 'container':
            self.take(event['record'])
            self.changed()

    def on_lost(self) -> None:
        self.connection = None
        self.lost.set()
        self.changed()

    def take(self, data: Mapping[str, Any]) -> ContainerRecord:
        record = ContainerRecord.from_json(data)
        # A shim records this itself, unless it was killed too or has outlived an upgrade.
        if record.reason in {'Completed', 'Error'} and had_oom_kill(record.facts.cgroups):
            record = replace(record, reason=OOM_KILLED)
        if record.reason == 'StartError':
            record = replace(record, message=_explained(record.message, record.facts))
        known = self.records.get(record.id)
        if known is not None and known.finished_ns and not record.finished_ns:
            return known  # the answer to `start` is read after the news of the end: an end is final
        self.records[record.id] = record
        for old in [r for r in self.records.values() if r.name == record.name and r.attempt < record.attempt - 1]:
            del self.records[old.id]
            self.cgroups.remove(old.facts.cgroups)
        return record

    def shim(self) -> ShimConnection:
        if self.connection is None:
            raise ShimGone('the pod sandbox is gone')
        return self.connection


class ProcessDriver:
    """The `RuntimeDriver` that runs containers as processes, in namespaces or under a tracer."""

    name = 'process'

    def __init__(
        self, env: Env, cgroups: Cgroups | None = None, networks: AnyNetworks | None = None, *, traced: bool = False
    ) -> None:
        self._traced = traced
        self._prepared = False
        self._env = env
        self._cgroups = cgroups or Cgroups(env, Hierarchies(False))
        self.capabilities = Capabilities(change_user=os.geteuid() == 0, controllers=self._cgroups.controllers)
        self._limiter = Limiter(self._cgroups, shows_groups=not traced)
        self._zygote = Zygote(env)
        namespaced = Networked(env, networks if isinstance(networks, PodNetworks) else None)
        self._networked = TracedNetworked(self._zygote, networks) if isinstance(networks, TracedNetwork) else namespaced
        self.run_in_root = namespaced.run_in_root
        self._pods: dict[str, _Pod] = {}

    async def prepare(self) -> None:
        self._cgroups.sweep()
        self.capabilities = await (self._prepare_tracing() if self._traced else self._prepare_namespaces())
        self._prepared = True
        log.info('process driver ready', **asdict(self.capabilities))

    async def _prepare_tracing(self) -> Capabilities:
        self._zygote.ids = UserIdMode.TRACED
        refusals = {'users': 'it traces its containers, and has no namespaces'}
        no_network = await self._networked.refusal()
        if no_network:
            refusals['network'] = no_network
        return replace(
            self.capabilities,
            change_user=False,
            isolates_network=not no_network,
            ids=UserIdMode.TRACED,
            kept_ids=userns.kept(),
            refusals=refusals,
        )

    async def _prepare_namespaces(self) -> Capabilities:
        self._zygote.ids = await self._env.disk.offload(userns.in_use)
        # One after the other: preparing the network ends the zygote.
        failures = await self._zygote.probe() | {'network': await self._networked.refusal()}
        return replace(
            self.capabilities,
            isolates_fs=not failures['mounts'],
            isolates_pids=not failures['pids'],
            isolates_network=not failures['network'],
            ids=self._zygote.ids,
            kept_ids=userns.kept(),
            isolates_users=not failures['users'],
            refusals={part: why for part, why in failures.items() if why},
        )

    async def close(self) -> None:
        for pod in self._pods.values():
            pod.changed = lambda: None
            if pod.connection is not None:
                pod.connection.close()
        await self._zygote.close()
        await self._networked.close()
        self._cgroups.close()

    async def open(self, sandbox: SandboxSpec, changed: Callable[[], None]) -> Handle:
        self._restore(sandbox)
        await self._kill_leftovers(sandbox.directory)
        own_pids = self.capabilities.isolates_pids and not sandbox.host_pids
        zygote = self._networked if sandbox.own_network else self._zygote
        connection, state = await zygote.fork(sandbox, own_pids=own_pids)
        handle = Handle(
            self.name,
            sandbox.uid,
            sandbox.directory,
            state['pid'],
            state['start_ticks'],
            sandbox.address,
            sandbox.own_network,
        )
        self._hold(handle, changed, connection, state)
        return handle

    def _restore(self, sandbox: SandboxSpec) -> None:
        """Rewrite the records of earlier attempts if their file was removed or is damaged."""
        pod = self._pods.get(sandbox.uid)
        path = Path(sandbox.directory) / STATE_FILE
        if pod is not None and self._saved(sandbox.directory) is None:
            last = {'version': 1, 'pid': pod.handle.pid, 'start_ticks': pod.handle.start_ticks}
            state = last | {'containers': [r.to_json() for r in pod.records.values()]}
            self._env.disk.replace(path, orjson.dumps(state), sync=False)

    async def recover(self, handle: Handle, changed: Callable[[], None]) -> bool:
        has_shim = is_running(handle.pid, handle.start_ticks, handle.directory)
        if has_shim:
            try:
                await self._networked.adopt(handle)
                connection = await ShimConnection.open(handle.directory, SOCKET_FILE)
                connection.pid = handle.pid
                state = await connection.call('status')
                same_sandbox = not self._prepared or state.get('traced', False) == self._traced
                if state['pid'] == handle.pid and same_sandbox:
                    self._hold(handle, changed, connection, state)
                    self._limiter.restore(handle, self.observe(handle))
                    return True
                connection.close()
                raise ShimGone('another shim has the socket' if same_sandbox else 'the node has changed its sandbox')
            except ShimError as e:
                log.warning('shim did not answer', uid=handle.uid, err=str(e))
        await self._kill_leftovers(handle.directory)
        self._networked.release(handle)
        pod = _Pod(handle, changed, self._cgroups)
        saved = self._saved(handle.directory)
        is_unseen = not has_shim and handle.uid not in self._pods
        if saved and is_unseen:
            self._record_unseen_ends(handle.directory, saved)
        # A lost file does not prove that nothing has run, so what this agent has seen stays.
        for data in saved['containers'] if saved else [record.to_json() for record in self.observe(handle)]:
            if not data['finished_ns']:
                data |= {'finished_ns': self._now_ns(), 'exit_code': 137, 'signal': 9, 'reason': 'Error'}
            pod.take(data)
        self._pods[handle.uid] = pod
        return False

    def _record_unseen_ends(self, directory: str, saved: ShimState) -> None:
        """End the running attempts of a saved state, also in the log: the next shim would take them for killed."""
        running = [data for data in saved['containers'] if not data['finished_ns']]
        if not running:
            return
        for data in running:
            data |= {'finished_ns': self._now_ns(), 'exit_code': UNSEEN_CODE, 'reason': UNSEEN_REASON}
        try:
            with closing(self._env.disk.open_append(Path(directory) / STATE_FILE)) as file:
                file.append(b'\n' + entry(saved))  # a power cut may have left half a line
        except OSError as e:  # a full disk must not keep the agent from taking up its pods
            log.warning('end of containers not recorded', directory=directory, err=str(e))

    def _now_ns(self) -> int:
        return int(self._env.clock.wall().timestamp() * NS_PER_S)

    def _hold(self, handle: Handle, changed: Callable[[], None], connection: ShimConnection, state: ShimState) -> None:
        pod = _Pod(handle, changed, self._cgroups)
        pod.connection = connection
        connection.pid = handle.pid
        pod.is_old = state.get('version', 1) == 1
        for record in state['containers']:
            pod.take(record)
        self._pods[handle.uid] = pod
        connection.attend(pod.on_event, pod.on_lost)

    def _saved(self, directory: str) -> ShimState | None:
        """The state that the last shim of this directory has saved; None if the file is missing or damaged."""
        try:
            return latest(self._env.disk.read(Path(directory) / STATE_FILE))
        except FileNotFoundError, ValueError:
            return None

    async def _kill_leftovers(self, directory: str) -> None:
        """Kill the processes that a dead or unresponsive shim of this directory has left behind."""
        state = self._saved(directory)
        if state is not None:
            await self._env.disk.offload(remains.end_all, [state], [directory])

    def alive(self, handle: Handle) -> bool:
        pod = self._pods.get(handle.uid)
        return pod is not None and pod.connection is not None and pod.handle == handle

    def observe(self, handle: Handle) -> tuple[ContainerRecord, ...]:
        pod = self._pods.get(handle.uid)
        return tuple(sorted([*pod.records.values()], key=lambda r: r.attempt)) if pod else ()

    def _pod(self, handle: Handle) -> _Pod:
        pod = self._pods.get(handle.uid)
        if pod is None:
            raise ShimGone('the pod sandbox is gone')
        return pod

    async def start(self, handle: Handle, spec: ContainerSpec) -> ContainerRecord:
        pod = self._pod(handle)
        if pod.is_old:
            raise RunError(OLD_SHIM)
        own_mounts = bool(spec.root) or self.capabilities.has_mounts
        facts, limited = self._limiter.prepare(handle, spec, own_mounts=own_mounts)
        spec = replace(spec, facts=facts)
        wanted = spec.to_json() | requests.for_user(spec, self._zygote.ids) | limited
        wanted |= {'host_network': not handle.own_network} | self._networked.spec_of(handle)
        return pod.take(await pod.shim().call('start', spec=wanted))

    async def stop(self, handle: Handle, container_id: str, *, grace_s: float) -> None:
        await self._pod(handle).shim().call('stop', container=container_id, grace_s=grace_s)

    async def kill(self, handle: Handle, container_id: str, reason: str) -> None:
        await self.annotate(handle, container_id, {'reason': reason})
        await self._pod(handle).shim().call('signal', container=container_id, signal=int(signal.SIGKILL))

    async def resize(self, handle: Handle, container_id: str, limits: Limits) -> None:
        record = self._pod(handle).records.get(container_id)
        changes = self._limiter.resize(handle, record, limits) if record else {}
        if changes:
            await self.annotate(handle, container_id, changes)

    async def annotate(self, handle: Handle, container_id: str, changes: Mapping[str, Any]) -> None:
        pod = self._pod(handle)
        pod.take(await pod.shim().call('annotate', container=container_id, meta=dict(changes)))

    def reannotate(self, uid: str, annotations: Mapping[str, str]) -> None:
        return

    def probe_result(self, uid: str, container_id: str, probe: str) -> bool | None:
        return None

    async def exec(
        self, handle: Handle, container_id: str, argv: Sequence[str], io: Streams, *, spare_children: bool = False
    ) -> int:
        pod = self._pod(handle)
        if pod.is_old:
            raise ShimError(OLD_SHIM)
        record = pod.records.get(container_id)
        channel = FdChannel(handle.directory, SOCKET_FILE)
        request = {
            'op': 'exec',
            'container': container_id,
            'spec': {'argv': list(argv)},
            'tty': io.tty,
            'spare_children': spare_children,
        }
        try:
            await channel.call(request, (io.stdin, io.stdout, io.stderr))
            while True:
                event = await channel.next()
                if event.get('event') == 'exec-exit':
                    return int(event['exit_code'])
        except ShimError as e:
            if record is None:
                raise
            raise type(e)(_explained(str(e), record.facts)) from e
        finally:
            channel.close()

    def terminal(self, handle: Handle, container_id: str) -> tuple[int, int]:
        record = self._pod(handle).records.get(container_id)
        try:
            return (
                host.terminal_of(record.pid) if record and record.facts.own_root and not self._traced else os.openpty()
            )
        except OSError as e:
            raise ShimError(f'no terminal: {e.strerror}') from e

    async def attach(self, handle: Handle, container_id: str, stdout: int, stderr: int) -> Attachment:
        channel = FdChannel(handle.directory, SOCKET_FILE)
        try:
            answer = await channel.call({'op': 'attach', 'container': container_id}, (stdout, stderr))
            fds = channel.received_fds
            return Attachment(fds[0] if answer['stdin'] and fds else -1, bool(answer['tty']))
        finally:
            channel.close()

    async def close_stdin(self, handle: Handle, container_id: str) -> None:
        await self._pod(handle).shim().call('close_stdin', container=container_id)

    async def connect(self, handle: Handle, port: int, *, client: str = '') -> socket.socket:
        if handle.own_network:
            return await self._networked.connect(handle, port, client)
        return await reach.connect(handle.address, port, client)

    async def listen(self, handle: Handle, port: int) -> socket.socket:
        if handle.own_network:
            return await self._networked.listen(handle, port)
        return reach.listen(handle.address, port)

    async def remove(self, handle: Handle) -> None:
        await self._networked.leave(handle)
        pod = self._pods.get(handle.uid)
        if pod is not None and pod.connection is not None:
            try:
                await pod.connection.call('close', grace_s=0)
                async with asyncio.timeout(REMOVE_TIMEOUT_S):
                    await pod.lost.wait()
            except (ShimError, TimeoutError) as e:
                log.warning('shim did not end', uid=handle.uid, err=f'{type(e).__name__}: {e}')
        await self._kill_leftovers(handle.directory)

    def forget(self, handle: Handle) -> None:
        """Drop all that is known of a pod that is gone for good."""
        self._networked.release(handle)
        pod = self._pods.pop(handle.uid, None)
        if pod is not None and pod.connection is not None:
            pod.connection.close()
        records = pod.records.values() if pod else ()
        self._cgroups.remove_pod(handle.uid, [entry for r in records for entry in r.facts.cgroups])

    def memory_bytes(self, handle: Handle, container_id: str) -> int:
        running = {r.id: r for r in self.observe(handle) if r.running and r.id == container_id}
        return usage.shared_once(handle.pid, running)

    def stats(self, handle: Handle) -> Mapping[str, Stats]:
        running = {r.id: r for r in self.observe(handle) if r.running and host.start_ticks(r.pid) == r.start_ticks}
        return self._limiter.measure(handle, running)
