"""Runs a `Process` during a block: finds its pod, and leads that pod's Services to it."""

import os
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, fields
from pathlib import Path
from typing import Any

from kapi.backends import Endpoint, EndpointUnknown
from kcore.meta.objects import (
    Obj,
    annotations_of,
    controller_of,
    is_pod_finished,
    is_pod_ready,
    labels_of,
    name_of,
    spec_of,
    uid_of,
)
from kcore.meta.selectors import from_labels
from kcore.meta.times import parse_time
from knode.runtime.driver import ContainerSpec
from kubeling.cluster.access.environment import child_environment
from kubeling.guard.discovery import API_NAMES
from kubeling.guard.home import links
from kubeling.guard.home.cover import home_of
from kubeling.guard.own import ALLOW_VARIABLE, GUARD_VARIABLE
from kubeling.lockstep.contract import MonitorPlan
from kubeling.testing import guarding
from kubeling.testing.assertions import Assertions
from kubeling.testing.errors import UsageError
from kubeling.testing.processes import certificates, identity
from kubeling.testing.processes.process import Options, Process, Start
from kubeling.testing.site import ADMIN
from kubeling.testing.world import World

POD_START_S = 300.0
_DEFAULT_CONTAINER = 'kubectl.kubernetes.io/default-container'


def parse(given: Mapping[str, Any], service_account: str) -> Options:
    """Check the options of `cluster.run`. Raises UsageError."""
    known = [field.name for field in fields(Options)]
    unknown = given.keys() - known
    if unknown:
        raise UsageError(f'run() with as_pod or time has no option {min(unknown)!r}; it has {", ".join(known)}')
    options = Options(**given)
    if options.time not in {'virtual', 'real'}:
        raise UsageError(f"time must be 'virtual' or 'real', not {options.time!r}")
    if options.as_pod and service_account:
        raise UsageError('run() takes as_pod or service_account, because a pod has its own account')
    if (options.container or options.pod_args or options.restart) and not options.as_pod:
        raise UsageError('container, pod_args and restart need as_pod')
    return options


class _Pods:
    """The pods that `as_pod` names."""

    def __init__(self, cluster: Assertions, owner: Obj, options: Options) -> None:
        self._cluster = cluster
        self._options = options
        self._parts = cluster._parts
        self._kind: str = owner['kind']
        self._name = name_of(owner)
        if not (self._kind == 'Pod' or {'selector', 'template'} <= spec_of(owner).keys()):
            raise UsageError(f'as_pod takes a pod, or a workload such as a Deployment, not {options.as_pod!r}')
        self.namespace: str = owner['metadata']['namespace']
        self._restarting = ''
        """The uid of the pod in which the command has last exited."""

    def all(self) -> list[Obj]:
        """The pod, or those that the workload controls. Its selector can also match an operator's own children."""
        pods = self._parts.stored('pods', self.namespace)
        if self._kind == 'Pod':
            return [pod for pod in pods if name_of(pod) == self._name]
        workload = self._kind, self._name
        replica_sets = self._parts.stored('apps/replicasets', self.namespace)
        controllers = {('ReplicaSet', name_of(one)) for one in replica_sets if _controller(one) == workload}
        controllers.add(workload)
        return [pod for pod in pods if _controller(pod) in controllers]

    def container(self, pod: Obj) -> Obj:
        containers: dict[str, Obj] = {container['name']: container for container in pod['spec']['containers']}
        wanted = self._options.container
        if wanted and wanted not in containers:
            raise UsageError(f'{self._options.as_pod} has no container {wanted!r}; it has {", ".join(containers)}')
        names = (wanted, annotations_of(pod).get(_DEFAULT_CONTAINER, ''), 'manager', *containers)
        return next(containers[name] for name in names if name in containers)

    def _running(self) -> tuple[Obj, ContainerSpec] | None:
        pods = [pod for pod in self.all() if not pod['metadata'].get('deletionTimestamp')]
        # While its own pod may restart the container, the command does not move to another replica.
        own = [pod for pod in pods if uid_of(pod) == self._restarting and not is_pod_finished(pod)]
        for pod in sorted(own or pods, key=lambda pod: pod['metadata']['creationTimestamp'], reverse=True):
            name = self.container(pod)['name']
            node = self._parts.nodes.get(pod['spec'].get('nodeName', ''))
            if node and (spec := node._container(uid_of(pod), name)):
                return pod, spec
        return None

    def note_exit(self, pod: Obj, code: int) -> None:
        """End the command's container with its code, so that the node agent applies the restart policy."""
        self._restarting = uid_of(pod)
        if node := self._parts.nodes.get(pod['spec']['nodeName']):
            node._end_container(uid_of(pod), self.container(pod)['name'], code)

    async def can_start(self) -> None:
        await self._cluster.clock.poll(self._can_serve)

    def _can_serve(self) -> bool:
        """Whether the running pod is ready, or has had its time for that, or no Service selects it."""
        found = self._running()
        if found is None:
            return False
        pod = found[0]
        services = self._parts.stored('services', self.namespace)
        selectors = filter(None, (spec_of(service).get('selector') for service in services))
        is_selected = any(from_labels(labels).matches(labels_of(pod)) for labels in selectors)
        age = self._cluster.clock.now() - parse_time(pod['metadata']['creationTimestamp'])
        return is_pod_ready(pod) or not is_selected or age.total_seconds() > POD_START_S

    async def started(self) -> tuple[Obj, ContainerSpec]:
        """Wait for the newest pod whose container runs."""
        clock = self._cluster.clock
        await self._parts.catch_up()  # a fork's nodes write their volumes anew
        if not self._can_serve():
            with clock.thawed():
                await clock.wait(self.can_start(), POD_START_S)
        found = self._running()
        if found is None:
            cause = await self._cluster._diagnose()
            raise UsageError(f'{self._options.as_pod} has no running pod after {POD_START_S:g}s{cause}')
        return found


@dataclass(slots=True)
class Launch:
    """A call of `cluster.run` with `as_pod` or `time`."""

    cluster: Assertions
    world: World
    token_of: Callable[[str, str], Awaitable[str]]
    """Returns a token for a namespace and the name of an account."""
    name: str
    """A name that is unique in the cluster."""
    argv: list[str]
    options: Options
    service_account: str

    @asynccontextmanager
    async def running(self) -> AsyncIterator[Process]:
        cluster = self.cluster
        pods = await self._pods()

        async def prepare() -> Start:
            start = await (self._as_pod(pods, process.starts) if pods else self._as_user())
            for name, value in (self.options.env or {}).items():
                start.plan.env[name] = os.fspath(value)
                start.plan.traced_env.pop(name, None)
            return start._replace(plan=self._guarded(start.plan))

        def detour(namespace: str, endpoint: Endpoint) -> tuple[str, int] | None:
            if not (pods and namespace == pods.namespace and endpoint.pod in map(name_of, pods.all())):
                return None
            address = process.address(endpoint.port)
            if address is None:
                raise EndpointUnknown(f'connection refused: {self.argv[0]} does not listen at port {endpoint.port}')
            return address

        process = Process(prepare, self.options, cluster.clock, cluster._ledger, pods if self.options.restart else None)
        detours = cluster._parts.api.server.transport.detours
        detours.append(detour)
        cluster._outputs.append(process._diagnosis)
        try:
            async with certificates.issuing(cluster):
                await process.restart()
                yield process
        finally:
            cluster._outputs.remove(process._diagnosis)
            detours.remove(detour)
            await process.stop()
            links.keep_new_entries(self._home, home_of({**os.environ, **(self.options.env or {})}))
            cluster.clock.raise_failure()

    async def _pods(self) -> _Pods | None:
        options = self.options
        if not options.as_pod:
            return None
        if self.world.shape.pods != 'simulated':
            raise UsageError('as_pod needs simulated pods; a process pod runs its own command')
        return _Pods(self.cluster, await self.cluster.get(options.as_pod, namespace=options.namespace), options)

    def _guarded(self, plan: MonitorPlan) -> MonitorPlan:
        """Keep the command away from the user's own cluster. Raises OwnClusterRefused."""
        env = guarding.command_environment(plan.env)
        cover = guarding.command_cover(env, self._home.with_name(f'covers-{self.name}'))
        if cover:  # the links are for a command that cannot be traced
            plan = plan._replace(covers=cover.files, traced_env=plan.traced_env | {'HOME': str(home_of(env))})
            env = links.with_other_home(env, cover, self._home)
        own = guarding.own_cluster()
        if own is None or env.get(ALLOW_VARIABLE):
            return plan._replace(env=env)
        guarding.check_command(plan.argv, env, os.fspath(self.options.cwd or ''))
        traced = own.without(plan.covers or ())
        if plan.hostname:  # the names of the API server lead to the test's
            traced = traced._replace(servers={one: at for one, at in own.servers.items() if one.host not in API_NAMES})
        traced_env = plan.traced_env | {GUARD_VARIABLE: traced.to_json()}
        return plan._replace(env=env, traced_env=traced_env, own_servers=list(own.servers))

    @property
    def _home(self) -> Path:
        return self.world.site.folder / f'home-{self.name}'

    @property
    def _kubeconfig(self) -> Path:
        return self.world.site.folder / f'kubeconfig-{self.name}'

    def _plan(self, namespace: str, token: str) -> MonitorPlan:
        site = self.world.site
        kubeconfig = site.write_kubeconfig(self._kubeconfig.name, namespace, token)
        return MonitorPlan(
            argv=list(self.argv),
            env={'PYTHONUNBUFFERED': '1'} | child_environment(kubeconfig),  # so that the log has the right times
            traced_env={},
            virtual=self.options.time == 'virtual' and self.cluster.clock.virtual,
            hostname='',
            paths={},
            api_port=site.socket.getsockname()[1],
        )

    async def _as_user(self) -> Start:
        namespace, _, account = self.service_account.rpartition('/')
        namespace = namespace or self.options.namespace or self.cluster._namespace
        if not account:
            return Start(self._plan(namespace, self.world.site.token(ADMIN)), ADMIN)
        return Start(self._plan(namespace, await self.token_of(namespace, account)), _user(namespace, account))

    async def _as_pod(self, pods: _Pods, starts: int) -> Start:
        site = self.world.site
        pod, spec = await pods.started()
        account = pod['spec'].get('serviceAccountName') or 'default'
        token = await self.token_of(pods.namespace, account)
        files = {'token': token.encode(), 'namespace': pods.namespace.encode(), 'ca.crt': site.authority}
        needed = (os.getcwd(), os.fspath(self.options.cwd or ''), *(self.options.env or {}).values())
        folder = site.folder / f'{self.name}-{starts}'
        plan = identity.in_pod(self._plan(pods.namespace, token), spec, folder, files, needed)
        if self.options.pod_args:
            plan.argv.extend(identity.arguments(pods.container(pod), spec))
        return Start(plan, _user(pods.namespace, account), pod)


def _controller(obj: Obj) -> tuple[str, str] | None:
    """The kind and name of an object's controller. Unlike its uid, they stay when a test creates it again."""
    reference = controller_of(obj)
    return (reference['kind'], reference['name']) if reference else None


def _user(namespace: str, account: str) -> str:
    return f'system:serviceaccount:{namespace}:{account}'
