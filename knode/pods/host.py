"""The services and settings that all pod workers of one node share."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol

from kclient.events import EventRecorder
from kclient.release import Release
from kcore import installation
from kcore.contracts.clusterdns import CLUSTER_DOMAIN
from kcore.contracts.gaps import Gap
from kcore.contracts.programs import MachinePrograms, StandInFiles, StandInWrites
from kcore.env import Env
from kcore.features.gates import Gates
from kcore.meta.gvk import CONFIGMAPS, RUNTIMECLASSES, SECRETS, Resource
from kcore.meta.objects import Obj, key_of
from kcore.turns import Turns
from knode.images.store import ImageStore
from knode.localvolumes.store import VolumeStore
from knode.logs.directory import LogDirectory
from knode.logs.store.collector import LogCollector
from knode.network.netns.node import NodeNetwork
from knode.node.addresses import AddressPool
from knode.node.errors import ShimError
from knode.pods.cases import GapCase
from knode.pods.checkpoint import Checkpoints
from knode.pods.devices.claims import Claims
from knode.pods.environment import Downward, Sources
from knode.pods.gaps import GAP_OF_EVENT
from knode.pods.isolation import Network
from knode.pods.memory_volumes import MemoryVolumes
from knode.pods.metrics import KubeletMetrics
from knode.pods.model import BACKOFF_CAP_S
from knode.pods.probe_metrics import ProbeMetrics
from knode.pods.watches import OnChange, Ref
from knode.runtime.driver import DEFAULT_DRIVER, RuntimeDriver

if TYPE_CHECKING:
    from knode.localvolumes.holding import Holders
    from knode.pods.csi.volumes import CsiVolumes
    from knode.pods.state import PodState
    from knode.runtime.node_root import NodeRoot

STARTS_AT_ONCE = 8
START_PATIENCE_S = 0.5
"""How long a starting pod may hold one of the `STARTS_AT_ONCE` slots, which let a burst's first pods start soon."""

FAILED_STARTS = frozenset({'BackOff', 'Failed', 'FailedCreatePodSandBox'})
"""The warnings whose cause may be a changed installation, since shims and stand-ins run from its files."""

USUAL_HANDLER = 'runc'
"""The name of containerd's default runtime. A RuntimeClass names it to add only overhead or scheduling rules."""


class KubeletPods(Protocol):
    """The node's /var/lib/kubelet/pods. See `knode.pods.volumes.view`."""

    def add(self, host: NodeServices, state: PodState) -> None:
        """Note a pod whose sandbox has all its volumes."""

    async def update(self, host: NodeServices, state: PodState) -> None:
        """Show the volumes that are missing there, if a pod of the node looks for them."""

    async def remove(self, uid: str) -> None:
        """Take a pod's volumes away."""


class Objects(Protocol):
    """Reads of the API that a pod's start needs."""

    async def read(self, resource: Resource, name: str, namespace: str) -> Obj | None:
        """Read an object; None if it does not exist. Raises kclient errors if the API cannot tell."""

    async def pod_security_level(self, pod: Obj) -> str:
        """The level that the API server enforces for a pod. Raises kclient errors."""

    async def read_all(self, resource: Resource) -> list[Obj]:
        """List all objects of a resource. Raises kclient errors."""

    async def create(self, resource: Resource, obj: Obj) -> Obj:
        """Create an object in the API. Raises kclient errors."""

    async def patch_status(self, resource: Resource, obj: Obj, change: Obj) -> Obj:
        """Merge a change into an object's status, unless the object has changed. Raises kclient errors."""

    def follow(self, refs: frozenset[Ref], on_change: OnChange) -> None:
        """Call `on_change` when one of these objects changes. This replaces the objects that it followed before."""

    def is_watching(self, refs: Iterable[Ref]) -> bool:
        """Whether all these objects are watched, so that polling is unnecessary."""

    async def token(self, pod: Obj, audience: str, expires_s: int) -> tuple[str, float]:
        """A token of the pod's service account, bound to the pod, and the seconds that its issuer's clock is ahead."""

    def services(self, namespace: str, *, own_network: bool) -> Iterable[Obj]: ...


class StatusSink(Protocol):
    """Takes pod statuses from the workers, and is responsible for sending and retrying them."""

    def push(self, pod: Obj, status: Mapping[str, Any], *, finished: bool) -> None: ...


@dataclass(frozen=True, slots=True)
class NodeServices:
    """The services and settings that a node gives to its pod workers."""

    env: Env
    node_name: str
    machine_ip: str
    """The node's address on the machine's network."""
    drivers: Mapping[str, RuntimeDriver]
    addresses: AddressPool
    checkpoints: Checkpoints
    objects: Objects
    statuses: StatusSink
    events: EventRecorder
    images: ImageStore
    allocatable: Mapping[str, str] = field(default_factory=dict)
    node: Callable[[], Obj | None] = lambda: None
    """The Node object, with the labels and taints that users have added; None while it is not known."""
    metrics: KubeletMetrics = field(default_factory=KubeletMetrics)
    probe_metrics: ProbeMetrics = field(default_factory=ProbeMetrics)
    sync_frequency_s: float = 60.0
    """How long a running pod may see an old token, or an old ConfigMap or Secret that could not be watched."""
    is_paced: bool = False
    """Whether pods get a kubelet's delays; see `kcore.contracts.pace`."""
    pod_pids: int = 0
    """Most processes of one pod, where the kernel can count them; 0: any number."""
    memory: MemoryVolumes = field(default_factory=MemoryVolumes)
    cluster_dns: str = ''
    """The address of the pods' name server, at port 53; empty if they use the machine's name servers."""
    pod_dns: str = ''
    """The name server's address for pods with their own network, where port 53 needs no privilege."""
    dns_relay: str = ''
    """The address at which such pods reach the machine's name servers, whatever addresses those have."""
    cluster_domain: str = CLUSTER_DOMAIN
    pod_network: Network = 'auto'
    node_network: NodeNetwork | None = None
    machine_programs: MachinePrograms = 'allow'
    machine_programs_remedy: str = ''
    stand_in_files: StandInFiles = 'own'
    stand_in_writes: StandInWrites = 'layer'
    trust_traced_pods: bool = False
    name_server: str = ''
    """HOST:PORT of a name server of the cluster, for pods whose resolv.conf cannot name it; empty: there is none."""
    store: VolumeStore | None = None
    """The store that holds the volumes of the built-in provisioner."""
    holders: Holders | None = None
    """Finds the directories of hand-made volumes; None on a simulated machine."""
    logs: LogCollector | None = None
    root: Path | None = None
    """The directory that stands for `/` in the host paths of a simulated machine."""
    log_directory: LogDirectory | None = None
    node_root: NodeRoot | None = None
    """The node's own root directory, in which host paths are resolved; None unless the node is private."""
    volume_view: KubeletPods | None = None
    """None if the node cannot show its pods' volumes in /var/lib/kubelet/pods."""
    csi: CsiVolumes | None = None
    slow_keys: asyncio.Lock = field(default_factory=asyncio.Lock)
    """Held while an RSA key is made, so that pod certificates take one thread at most."""
    claims: Claims = field(default_factory=Claims)
    states: Callable[[], Iterable[PodState]] = tuple
    """The states of all the node's pods."""
    start_slots: Turns = field(default_factory=lambda: Turns(STARTS_AT_ONCE, START_PATIENCE_S))
    release: Release = field(default_factory=Release)
    max_restart_period_s: float = BACKOFF_CAP_S
    restart_without_api: bool = False
    """Whether the pods of the previous agent are run from their checkpoints, before the API has listed them."""
    record_gap: Callable[[Gap, Obj], None] = lambda gap, pod: None
    """Records something that the node does not enforce for a pod."""
    record_case: Callable[[Gap, str, str], None] = lambda gap, case, subject: None
    """See `GapRecorder.record_case`."""

    @property
    def gates(self) -> Gates:
        """The cluster's feature gates. They change under a running agent with the cluster's Kubernetes release."""
        return self.release.gates

    @property
    def backoff_cap_s(self) -> float:
        return self.max_restart_period_s if self.gates.is_enabled('KubeletCrashLoopBackOffMax') else BACKOFF_CAP_S

    async def driver_for(self, pod: Obj) -> RuntimeDriver:
        """The driver that the pod's RuntimeClass names as its handler.

        Raises ShimError, worded as by other runtimes.
        """
        driver = await self._handler(pod['spec'].get('runtimeClassName'))
        can = driver.capabilities
        if pod['spec'].get('hostUsers') is False and not can.isolates_users:
            raise ShimError(f'this node cannot give a pod hostUsers false: {can.refusals.get("users")}')
        return driver

    async def _handler(self, name: str | None) -> RuntimeDriver:
        if not name:
            return self.default_driver
        found = await self.objects.read(RUNTIMECLASSES, name, '')
        if found is None:
            raise ShimError(f'runtimeclass.node.k8s.io "{name}" not found')
        driver = self.default_driver if found['handler'] == USUAL_HANDLER else self.drivers.get(found['handler'])
        if driver is None:
            raise ShimError(f'failed to get sandbox runtime: no runtime for "{found["handler"]}" is configured')
        return driver

    @property
    def host_ips(self) -> tuple[str, ...]:
        """The node's InternalIPs. A private node has none before its podCIDR."""
        return self.addresses.host_ips(self.machine_ip)

    def pod_ips(self, address: str) -> tuple[str, ...]:
        """All addresses of the pod with this primary one."""
        own = self.host_ips
        return own if address in own else self.addresses.addresses_of(address)

    @property
    def default_driver(self) -> RuntimeDriver:
        return self.drivers[DEFAULT_DRIVER]

    def downward(self, pod_ip: str) -> Downward:
        return Downward(self.pod_ips(pod_ip), self.host_ips, self.node_name, self.allocatable)

    async def sources(
        self, pod: Obj, config_maps: Iterable[str], secrets: Iterable[str], *, own_network: bool
    ) -> Sources:
        """Fetch the objects that a container's environment refers to."""
        namespace = pod['metadata']['namespace']
        maps = {n: await self.objects.read(CONFIGMAPS, n, namespace) for n in sorted(config_maps)}
        found = {n: await self.objects.read(SECRETS, n, namespace) for n in sorted(secrets)}
        return Sources(maps, found, tuple(self.objects.services(namespace, own_network=own_network)))

    def record_pod_case(self, case: GapCase, pod: Obj) -> None:
        self.record_case(case.gap, case.text, f'Pod {key_of(pod)}')

    def emit(
        self, pod: Obj, kind: str, reason: str, message: str, *, container: str = '', where: str = 'containers'
    ) -> None:
        if reason in GAP_OF_EVENT:
            self.record_gap(GAP_OF_EVENT[reason], pod)
        if kind == 'Warning' and reason in FAILED_STARTS:
            message = installation.explained(message)
        path = f'spec.{where}{{{container}}}' if container else ''
        self.events.event(dict(pod), kind, reason, message, field_path=path)  # type: ignore[arg-type]
