"""Shows the components of the cluster as mirror pods. The supervisor runs them, and records their runs in a directory.

The labels and the priority are those of kubeadm's control plane. Source: cmd/kubeadm/app/util/staticpod/utils.go.

`kubeling.cluster.directory.runs` writes the records, and `knode.server.componentlogs` serves the logs.
A pod is Ready from the moment that its process serves until it ends. Each further start counts as a restart.

A pod of the API can stand for a part of a component too (`package_behind`). It gets that component's status and log.
"""

import asyncio
import contextlib
from dataclasses import replace
from pathlib import Path
from typing import NoReturn

import orjson

from kclient.informer import Informer
from kcore import __version__
from kcore.contracts.components import SUFFIX, Run, Runs, package_behind
from kcore.env import Env
from kcore.meta.objects import Obj, deleting, is_pod_finished, key_of, name_of, uid_of
from knode.node.linux.inotify import DirectoryWatch
from knode.pods.static.manifest import static_pod
from knode.pods.static.mirrors import Mirrors
from knode.pods.status import RUNTIME

NAMESPACE = 'kube-system'
IMAGE = f'kubeling:{__version__}'
RESCAN_S = 20.0


class ComponentPods:
    """Keeps a mirror pod for each component that the supervisor runs."""

    def __init__(self, env: Env, path: Path, node: str, address: str, mirrors: Mirrors) -> None:
        self._env = env
        self._path = path
        self._node = node
        self._address = address
        self._mirrors = mirrors
        self._shown: dict[str, tuple[Obj, Runs]] = {}
        """The pod and the record of each component, by the pod's name."""
        self._parts: dict[str, Obj] = {}
        """The pods of the API that stand for a part of a component, by key."""

    def follow(self, pods: Informer) -> None:
        """Report those of the node's pods that stand for a part of a component."""
        pods.on_change(self._on_pod)

    def _on_pod(self, old: Obj | None, new: Obj | None) -> None:
        known = self._parts.pop(key_of(new or old or {}), None)
        if new is None or deleting(new) or is_pod_finished(new) or not package_behind(new):
            return
        self._parts[key_of(new)] = new
        if known is None or uid_of(known) != uid_of(new):
            self._report_part(new)

    def _runs_behind(self, pod: Obj) -> Runs | None:
        """The record of the component that does a pod's work. Of several it is one that serves."""
        found = [runs for _, runs in self._shown.values() if runs.package == package_behind(pod)]
        if not found:
            return None
        best = min(found, key=lambda runs: (not _serves(runs.latest), runs.name))
        return replace(best, component=pod['spec']['containers'][0]['name'])

    def _report_part(self, pod: Obj) -> None:
        runs = self._runs_behind(pod)
        if runs:
            self._mirrors.push(pod, status(runs, self._address), finished=False)

    def uids(self) -> list[str]:
        """The uids of the components' static pods, and of the pods that stand for a part of one."""
        return [uid_of(pod) for pod in (*(pod for pod, _ in self._shown.values()), *self._parts.values())]

    def find(self, namespace: str, name: str) -> Runs | None:
        part = self._parts.get(f'{namespace}/{name}')
        if part is not None:
            return self._runs_behind(part)
        return self._shown[name][1] if namespace == NAMESPACE and name in self._shown else None

    async def run(self) -> NoReturn:
        """Follow the directory. The first pass does not wait, so that no mirror is deleted as an orphan."""
        self._scan()
        with DirectoryWatch(self._path) as watch:
            while True:
                watch.changed.clear()
                self._scan()
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(watch.changed.wait(), RESCAN_S)

    def _scan(self) -> None:
        disk = self._env.disk
        before = self._shown
        self._shown = {}
        for file in disk.listdir(self._path):
            runs = Runs.load(disk, self._path / file) if file.endswith(SUFFIX) else None
            if runs:
                pod = static_pod(orjson.dumps(_manifest(runs)), file, self._node, self._env.clock.wall())
                self._shown[name_of(pod)] = pod, runs
                if name_of(pod) not in before or before[name_of(pod)][1] != runs:
                    self._mirrors.keep(pod)
                    self._mirrors.push(pod, status(runs, self._address), finished=False)
        for name in sorted(before.keys() - self._shown.keys()):
            self._mirrors.drop(before[name][0])
        if [runs for _, runs in before.values()] != [runs for _, runs in self._shown.values()]:
            for pod in self._parts.values():
                self._report_part(pod)


def _serves(run: Run) -> bool:
    return bool(run.ready and not run.finished)


def _manifest(runs: Runs) -> Obj:
    tier = 'node' if runs.package == 'knode' else 'control-plane'
    container = {'name': runs.component, 'image': IMAGE, 'command': ['python', '-m', runs.package]}
    return {
        'apiVersion': 'v1',
        'kind': 'Pod',
        'metadata': {'name': runs.name, 'namespace': NAMESPACE, 'labels': {'component': runs.component, 'tier': tier}},
        'spec': {'containers': [container], 'hostNetwork': True, 'priorityClassName': 'system-node-critical'},
    }


def status(runs: Runs, address: str) -> Obj:
    run = runs.latest
    last = runs.last_ended
    is_ready = _serves(run)
    state: Obj = {'running': {'startedAt': run.started}}
    if run.finished:
        state = {'waiting': {'reason': 'CrashLoopBackOff'}} if run.exit_code else {'terminated': _terminated(run)}
    container = {
        'name': runs.component,
        'image': IMAGE,
        'imageID': '',
        'restartCount': runs.restarts,
        'ready': is_ready,
        'started': not run.finished,
        'containerID': f'{RUNTIME}://{runs.name}-{runs.restarts}',
        'state': state,
        'lastState': {'terminated': _terminated(last)} if last else {},
    }
    begun = {'status': 'True', 'lastTransitionTime': run.started}
    ready = {'status': str(is_ready), 'lastTransitionTime': run.finished or run.ready or run.started}
    conditions = dict.fromkeys(('PodReadyToStartContainers', 'Initialized', 'PodScheduled'), begun)
    conditions |= dict.fromkeys(('Ready', 'ContainersReady'), ready)
    return {
        'phase': 'Running',
        'conditions': [{'type': kind, **rest} for kind, rest in conditions.items()],
        'hostIP': address,
        'hostIPs': [{'ip': address}],
        'podIP': address,
        'podIPs': [{'ip': address}],
        'startTime': run.started,
        'containerStatuses': [container],
    }


def _terminated(run: Run) -> Obj:
    reason = 'Error' if run.exit_code else 'Completed'
    times = {'startedAt': run.started, 'finishedAt': run.finished}
    return {'exitCode': run.exit_code, 'reason': reason, **times}
