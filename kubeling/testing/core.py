"""`Cluster`: the control plane and the nodes, inside the test's process and event loop."""

import asyncio
import gc
import itertools
import os
import threading
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, ExitStack, closing
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, Self, cast
from weakref import WeakSet

from kapi.storage.base import Versioned
from kcore import imports
from kcore.env import RealDisk
from kcore.env.simulated.loop import EPOCH
from kcore.meta.objects import uid_of
from kcore.meta.times import parse_time
from kcore.process import GC_THRESHOLDS
from kcore.sim.live import LiveLoop
from knode.images.door.directories import remove_tree
from kubeling.cluster.settings.model import PACE_VARIABLE
from kubeling.gaps import TEST_CLUSTERS
from kubeling.seeds import SEEDS
from kubeling.testing import guarding, logs, systemtime
from kubeling.testing.access import Access
from kubeling.testing.clients.selection import pointing_at
from kubeling.testing.clock import Clock, live_loop
from kubeling.testing.errors import UsageError, as_usage
from kubeling.testing.faults import ApiFaults
from kubeling.testing.garbage import GARBAGE
from kubeling.testing.journal import Journal
from kubeling.testing.mistakes import Ledger, awaited
from kubeling.testing.names import Names
from kubeling.testing.parts import Parts, Snapshot
from kubeling.testing.portal import Portal
from kubeling.testing.runner import Runner, run
from kubeling.testing.shape import Shape
from kubeling.testing.site import ADMIN, TESTER, Site
from kubeling.testing.synchronous import SyncCluster
from kubeling.testing.world import World

TEMPLATES_MAX = 8
BOOT = timedelta(seconds=5)
"""How long before its clusters' start time a template cluster boots."""
_templates: dict[str, Snapshot] = {}
_building = threading.Lock()
_running: dict[Cluster, asyncio.AbstractEventLoop] = {}
_seeded: WeakSet[LiveLoop] = WeakSet()
"""Loops whose order follows the seed of a running cluster."""


class Cluster(Access):
    """A Kubernetes cluster inside the test's process.

    Use `async with Cluster() as cluster`, or `with Cluster() as cluster` and no `await` in synchronous code.
    """

    def __init__(
        self,
        *,
        nodes: int | None = None,
        stores: int = 1,
        time: Literal['virtual', 'real'] | None = None,
        pods: Literal['simulated', 'process'] = 'simulated',
        seed: int | None = None,
        controllers: Sequence[str] = ('*',),
        start: datetime | str | None = None,
        skip_idle: bool = True,
        settings: Mapping[str, Mapping[str, Any]] | None = None,
        snapshot: Snapshot | None = None,
        patch_time: bool = False,
        allow_unmatched: Sequence[str] = (),
        pod_network: Literal['loopback', 'private'] | None = None,
        ip_family: Literal['ipv4', 'ipv6', 'dual'] = 'ipv4',
        kubernetes: str = '',
        devices: str | Sequence[str | Mapping[str, Any]] = (),
        from_file: str | os.PathLike[str] | None = None,
        trust: bool = False,
        pace: Literal['kubeling', 'kubernetes'] | None = None,
        machine_programs: Literal['allow', 'refuse'] | None = None,
    ) -> None:
        """
        nodes:      2 by default.
        time:       virtual by default, but real with process pods or under `asyncio.run`.
        start:      the first wall time, also in RFC 3339; 2026-01-01 in virtual time, or now with `patch_time`.
        skip_idle:  pause heartbeats and other routine work while nothing changes in virtual time.
        settings:   flags of `api`, `manager`, `node` or one node, such as `{'node-1': {'cpu': '2'}}`.
        snapshot:   start from this state, with the options of the cluster that it was taken from.
        patch_time: let `time.time()` and `datetime.now()` of this process follow the cluster's clock.
        allow_unmatched:  see the method of this name.
        pod_network:  `private`, the default of process pods, or `loopback`. Simulated ones get unreachable addresses.
        ip_family:  the addresses of pods and Services. `ipv6` and `dual` imply the private network.
        kubernetes: the release to serve, such as `'1.35'`; by default the newest. With a snapshot it is an upgrade.
        devices:    the devices of each node for ResourceClaims, such as `'gpu=2'`.
        from_file:  start from a file of `kctl cluster save`. Its nodes, network, devices and release are the defaults.
        trust:      as `kctl cluster up --trust`.
        pace:       `kubernetes` keeps upstream's delays. The default is $KUBELING_PACE, or else `kubeling`.
        machine_programs:  `allow` lets process pods run host programs. The default is $KUBELING_MACHINE_PROGRAMS.
        """
        shape = Shape(
            2 if nodes is None else nodes,
            stores,
            time,
            pods,
            controllers,
            _moment(start),
            skip_idle,
            settings or {},
            patch_time,
            pod_network or (None if ip_family == 'ipv4' else 'private'),
            kubernetes,
            devices,
            ip_family=ip_family,
            machine_programs=machine_programs or '',
        )
        if from_file is not None:
            from kubeling.testing.saved import shaped  # noqa: PLC0415 — most tests have no file

            shape = shaped(shape, Path(from_file), trust=trust, nodes=nodes, pod_network=pod_network)
        if snapshot is not None and shape != Shape(pod_network=None, kubernetes=kubernetes):
            raise UsageError(
                'a snapshot brings its own options; it takes only seed, pace, allow_unmatched and kubernetes'
            )
        if snapshot:
            self._shape = replace(snapshot.shape.moved_to(kubernetes), pace=pace or snapshot.shape.pace)
        else:
            self._shape = replace(shape, pace=pace or os.environ.get(PACE_VARIABLE) or shape.pace)
        self._origin = snapshot
        self.seed = SEEDS.draw() if seed is None else seed
        self._ledger = Ledger([allow_unmatched] if isinstance(allow_unmatched, str) else allow_unmatched)
        self.faults = ApiFaults(
            lambda: self._parts.api.server,
            lambda m: self._names.requests(m, only_slips=True),
            lambda error: self.clock.fail(error),  # noqa: PLW0108 — the clock is made later
        )
        self._namespace = snapshot.namespace if snapshot else 'default'
        self._programs = dict(snapshot.programs) if snapshot else {}
        self._cleanup = AsyncExitStack()
        self._outer = ExitStack()
        self._serials = itertools.count(1)
        self._beside = []
        self._outputs = []
        self._boots = False
        """Whether the cluster starts from an empty store instead of a template."""
        self._is_template = False

    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any:
            if name in {'clock', 'client', 'kubeconfig', '_parts', '_world', '_journal', '_names', '_tester'}:
                raise UsageError('the cluster is not running; use it in a `with` or `async with` block')
            raise AttributeError(f"'Cluster' object has no attribute {name!r}", name=name, obj=self)

    def __repr__(self) -> str:
        start = self._shape.start
        return f'<Cluster seed={self.seed}{f" start={start.isoformat()}" if start else ""}>'

    # --- lifetime

    async def __aenter__(self) -> Self:
        if '_world' in vars(self):
            raise UsageError('a Cluster starts only once; make a new one')
        logs.install()
        GARBAGE.collect_if_due()
        async with AsyncExitStack() as cleanup:
            shape = self._shape = self._choose_time()
            templated = not (self._origin or self._boots) and shape.time == 'virtual' and shape.stores == 1
            saved = _template(shape) if templated else self._origin
            self._take_loop(cleanup)
            start = shape.start or (EPOCH if shape.time == 'virtual' else datetime.now(UTC))
            self.clock = Clock(saved.time if saved else start, self._ledger)
            self.clock.diagnose = self._diagnose
            self._journal = Journal(self.clock)
            self._names = Names(self._journal, self._ledger, lambda: self._parts.api.server)
            site = Site(shape, cleanup.enter_context(ExitStack()))
            self._world = World(
                shape, f'{self.seed}/{saved and saved.cache.revision}', site, self.clock, self._programs
            )
            self.namespace = self._namespace
            if not self._is_template:  # a template boots while the test's threads may be reading KUBECONFIG
                cleanup.enter_context(guarding.guarded(self.kubeconfig, target=site.target))
                cleanup.enter_context(pointing_at(self.kubeconfig))
            if shape.patch_time:
                cleanup.enter_context(systemtime.following(self.clock))
            self._tester = await cleanup.enter_async_context(self._connect(site.token(TESTER), 'kubeling-test'))
            self.client = await cleanup.enter_async_context(self._connect(site.token(ADMIN), 'kclient', self._ledger))
            self._build(saved)
            cleanup.push_async_callback(self._stop)
            if templated:
                await self._take_identity()
            await self._parts.start()
            _running[self] = asyncio.get_running_loop()
            cleanup.callback(_running.pop, self)
            self._cleanup = cleanup.pop_all()
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        await self._cleanup.aclose()
        guarding.raise_refusals(error)
        self.clock.raise_failure()
        self._ledger.close(error)

    def __enter__(self) -> SyncCluster:
        if asyncio._get_running_loop() is not None:
            raise UsageError('use `async with` for a Cluster inside a coroutine')
        with ExitStack() as outer:
            portal = outer.enter_context(Portal(self, outer.enter_context(closing(Runner()))))
            self._outer = outer.pop_all()
        return cast('SyncCluster', portal)

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: Any) -> None:
        self._outer.__exit__(kind, error, traceback)

    def _choose_time(self) -> Shape:
        shape = self._shape
        loop = asyncio.get_running_loop()
        if shape.time == 'virtual' and live_loop('time="virtual"').modes['real']:
            raise UsageError('a cluster in real time runs on this event loop, so time cannot be virtual')
        virtual = isinstance(loop, LiveLoop) and not loop.modes['real'] and shape.pods == 'simulated'
        if SEEDS.on_foreign_loop and not (isinstance(loop, LiveLoop) or shape.time or shape.pods == 'process'):
            raise UsageError(
                "this Cluster() would run in real time, because virtual time needs Kubeling's event loop: mark the "
                "test with @pytest.mark.kubeling, use the fixture `cluster` or `shared_cluster`, or pass time='real'"
            )
        time = shape.time or ('virtual' if virtual else 'real')
        present = SEEDS.present() if shape.patch_time and time == 'virtual' and not shape.start else None
        saved = (
            shape.from_file.time.replace(microsecond=0) + 2 * BOOT if shape.from_file and time == 'virtual' else None
        )
        return replace(shape, time=time, start=shape.start or present or saved)

    def _take_loop(self, cleanup: AsyncExitStack) -> None:
        loop = asyncio.get_running_loop()
        if isinstance(loop, LiveLoop):
            if loop not in _seeded:
                loop.reseed(self.seed)
                _seeded.add(loop)
                cleanup.callback(_seeded.discard, loop)
                if gc.get_threshold()[0] < GC_THRESHOLDS[0]:  # as in the components' own processes
                    cleanup.callback(gc.set_threshold, *gc.get_threshold())
                    gc.set_threshold(*GC_THRESHOLDS)
            if self._shape.time == 'real':
                if loop.outside.followers:
                    raise UsageError('a process in virtual time runs on this event loop, so time cannot be real')
                cleanup.enter_context(loop.mode('real'))

    def _build(self, saved: Snapshot | None) -> None:
        self._parts = Parts(self._world, saved)
        server = self._parts.api.server
        self._journal.observe(server.cache)
        if saved:
            self._journal.seen.update(saved.seen)
        server.on_request = self._journal.note_request
        server.on_response = self._journal.note_answer
        server.faults.exempt.append(lambda request: request.user == TESTER)

    async def _take_identity(self) -> None:
        """Give kube-system a uid other than the template's, because tools tell clusters apart by it."""
        api = self._parts.api
        key = '/registry/namespaces/kube-system'
        entry = api.server.cache.peek(key)
        assert entry is not None

        async def renewed(stored: Versioned) -> bytes:
            return stored.value.replace(uid_of(entry.obj).encode(), api.env.new_uid().encode())

        self.stores['store-1'].boot()
        await api.server.cache.update(key, renewed)

    async def _stop(self) -> None:
        GARBAGE.stopped += 1
        await self._parts.close()
        TEST_CLUSTERS.report.add_cluster(RealDisk(), self._world.site.folder)

    # --- copies

    def fork(self, *, seed: int | None = None) -> Cluster:
        """A second cluster in the present state, to be entered like any other. Its pods are simulated."""
        seed = self.seed * 1_000 + next(self._serials) if seed is None else seed
        return Cluster(snapshot=self.snapshot(), seed=seed, allow_unmatched=list(self._ledger.allowed))

    @awaited
    async def restore(self, snapshot: Snapshot) -> None:
        """Go back to a snapshot, at the same address. All components restart, and all faults end."""
        if self._operators:
            raise UsageError("restore() inside run() would leave the operator's caches ahead of the cluster")
        if (snapshot.shape.nodes, snapshot.shape.stores) != (self._shape.nodes, self._shape.stores):
            raise UsageError('the snapshot has other nodes or stores than this cluster; use Cluster(snapshot=...)')
        await self._stop()
        GARBAGE.collect_if_due()
        for name in self.nodes:
            remove_tree(self._world.site.folder / name)
        if self._shape.pods == 'simulated':  # real agents keep the real time
            self.clock.set(snapshot.time)
        self._set_programs(snapshot.programs)
        self._world.seed = f'{self.seed}/{snapshot.cache.revision}'
        self._build(snapshot)
        await self._parts.start()


def _moment(given: datetime | str | None) -> datetime | None:
    with as_usage():
        return parse_time(given) if isinstance(given, str) else given


def end_test(loop: asyncio.AbstractEventLoop, failure: BaseException | None) -> None:
    """Raise the first mistake that a test has made with the clusters of a loop. See `Ledger.close`."""
    try:
        for cluster, its_loop in list(_running.items()):
            if its_loop is loop:
                cluster._ledger.close(failure)
    except Exception as e:
        end_test(loop, e)
        raise


def _template(shape: Shape) -> Snapshot:
    """Return the cached snapshot of a freshly booted cluster with these options.

    It is built on a loop of its own, so that a test does not depend on being the first.
    """

    async def boot() -> Snapshot:
        cluster = Cluster(seed=0)
        start = shape.start or EPOCH
        cluster._shape = replace(shape, start=start - BOOT, patch_time=False)
        cluster._boots = cluster._is_template = True
        async with cluster:
            await asyncio.sleep(1)  # for events to be sent
            return replace(cluster.snapshot(), time=max(start, cluster.clock.now()))  # a file's pods may take longer

    with _building:
        key = repr(shape)
        if key not in _templates:
            if len(_templates) >= TEMPLATES_MAX:
                del _templates[next(iter(_templates))]
            # Like an import, the first boot loads schemas and tables that stay.
            with imports.as_library(), ThreadPoolExecutor(1) as thread:
                _templates[key] = thread.submit(run, boot()).result()
        return _templates[key]
