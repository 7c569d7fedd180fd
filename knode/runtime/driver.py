"""The runtime driver's interface: a few verbs over a pod's sandbox, a capabilities record and a JSON-safe handle.

Theory: a driver answers from what it observes, never from what it was asked to do, and its handle (pid + start
time) survives the agent: after a restart `recover` says whether the sandbox is still the same one. Adding a driver
is one module and one line in `knode.runtime.registry`. Source: nomad plugins/drivers/driver.go, the CRI.
"""

import socket
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, fields
from typing import Any, Protocol

from knode.node.linux.userns import UserIdMode
from knode.runtime.facts import AttemptFacts
from knode.runtime.records import parse_record

UNSEEN_CODE = 255
UNSEEN_REASON = 'Unknown'
"""The end of a container that has vanished while no agent ran, as at a power cut. Source: containerd's restart.go."""
NS_PER_SECOND = 1_000_000_000
LOCALHOST = '127.0.0.1'
DEFAULT_DRIVER = 'process'
"""The driver of pods without a RuntimeClass."""


@dataclass(frozen=True, slots=True)
class Capabilities:
    """The features that a runtime driver provides. A pod that asks for others is refused or gets an event."""

    exec: bool = True
    attach: bool = True
    stats: bool = True
    signals: bool = True
    change_user: bool = False
    isolates_fs: bool = False
    """Whether pods and containers get mount namespaces."""
    isolates_pids: bool = False
    """Whether containers see only their own processes, none of which outlives the sandbox."""
    isolates_network: bool = False
    controllers: Sequence[str] = ()
    """The controllers that limit containers with `AttemptFacts.cgroups`. Without `memory`, a watchdog does that."""
    ids: UserIdMode | None = None
    """The user ids of containers; None if there is neither a user namespace nor the privilege to do without."""
    kept_ids: UserIdMode | None = None
    """The user ids that an ordinary user's volumes were written with."""
    isolates_users: bool = False
    """Whether pods can have `hostUsers: false`."""
    refusals: Mapping[str, str] = field(default_factory=dict)
    """Why each missing feature is missing, by its name: `mounts`, `pids`, `users`, `images`, `network` or
    `permissions`."""
    simulated: bool = False
    """Whether containers have no processes, so that mounts, privileges and hooks succeed without an effect."""

    @property
    def is_traced(self) -> bool:
        """Whether a tracer gives containers their files and users, in place of namespaces."""
        return self.ids is UserIdMode.TRACED

    @property
    def has_notes(self) -> bool:
        """See `UserIdMode.has_notes`."""
        return self.ids is not None and self.ids.has_notes

    @property
    def has_mounts(self) -> bool:
        """Whether containers find volumes at their mount paths."""
        return self.isolates_fs or self.is_traced


@dataclass(frozen=True, slots=True)
class Handle:
    """Identifies one sandbox on this machine, and never another one."""

    driver: str
    uid: str
    """The pod's uid."""
    directory: str
    pid: int
    start_ticks: int
    """The process's start time in clock ticks since boot. Together with the pid it is unique."""
    address: str = ''
    own_network: bool = False
    traced_policies: bool = True
    """Whether the sandbox's tracer, if it has one, applies NetworkPolicies. False for a record without this key."""


@dataclass(frozen=True, slots=True)
class ContainerRecord:
    """One attempt to run one container. Times are nanoseconds since 1970; 0: has not happened."""

    id: str
    name: str
    attempt: int
    pid: int = 0
    start_ticks: int = 0
    keeper: int = 0
    """The pid of a helper that leads the container's PID namespace and adopts its orphans, if there is one."""
    created_ns: int = 0
    started_ns: int = 0
    finished_ns: int = 0
    exit_code: int = 0
    signal: int = 0
    reason: str = ''
    message: str = ''
    log: str = ''
    stopping: bool = False
    facts: AttemptFacts = field(default_factory=AttemptFacts)

    def to_json(self) -> dict[str, Any]:
        """The record as `shim.json` stores it."""
        return _shallow(self, 'facts') | {'meta': self.facts.to_json()}

    @classmethod
    def from_json(cls, data: Mapping[str, Any]) -> ContainerRecord:
        """A record of the shim. Raises ValueError."""
        return parse_record(cls, {**data, 'facts': data['meta']})

    @property
    def running(self) -> bool:
        return self.started_ns > 0 and not self.finished_ns

    @property
    def finished_s(self) -> float:
        return self.finished_ns / NS_PER_SECOND

    @property
    def ran_s(self) -> float:
        return (self.finished_ns - self.started_ns) / NS_PER_SECOND if self.started_ns and self.finished_ns else 0.0


@dataclass(frozen=True, slots=True)
class Mount:
    """A directory or file of this machine at a place of the container's choice."""

    source: str
    target: str
    read_only: bool = False
    sub_path: str = ''
    """A path inside the source that is mounted instead of it. It is created if missing, and cannot lead outside."""
    recursive: bool = False
    """Whether `read_only` also holds for the mounts below the source."""
    no_exec: bool = False
    """Whether the mount's files cannot be executed."""
    no_suid: bool = False
    no_dev: bool = False
    """Whether the mount's set-id bits, and its device files, have no effect. A tracer applies neither."""
    within: str = ''
    """The directory that stands for `/` while `source` is resolved; empty for the machine's root."""
    replaced: Sequence[str] = ()
    """Which of /dev, /proc and /sys in that directory are not the machine's."""
    propagation: str = ''
    """`HostToContainer` or `Bidirectional`; empty: later mounts pass in neither direction."""
    layers: Sequence[str] = ()
    """The layers of an image, topmost first, to mount in place of `source`, which is then an empty directory."""
    is_resolved: bool = False
    """Whether `source` has no link, so that a tracer refuses one that a pod has put there since."""
    is_device: bool = False
    """Whether the source is a device file that is allocated to the container, which may therefore open it."""
    has_data: bool = False
    group: int | None = None
    users: Sequence[tuple[str, int]] = ()
    """With `has_data` and `group`, who owns the files for a tracer. See `knode.runtime.tracer.settings.Mount`."""


@dataclass(frozen=True, slots=True)
class Limits:
    """A container's resource limits, enforced where the kernel can. 0 means no limit."""

    cpu_milli: int = 0
    cpu_request_milli: int = 0
    memory_bytes: int = 0
    pids: int = 0
    pod_pids: int = 0
    pod_cpu_milli: int = 0
    pod_memory_bytes: int = 0
    """The memory limit of all the pod's containers together. `pod_pids` and `pod_cpu_milli` are such totals too."""
    pod_cpu_request_milli: int | None = 0
    """The pod's CPU request, which sets its weight among the node's pods. None leaves the weight as it is."""


@dataclass(frozen=True, slots=True)
class ImageRoot:
    """The root file system of a container that has an image."""

    layers: Sequence[str]
    """The layers' directories, topmost first. All are in one layer store."""
    upper: str
    work: str
    """The overlay's work directory. Like `upper`, the writable layer, it is created if missing."""
    user: str = ''
    """`USER[:GROUP]`, resolved by the image's accounts. It replaces the spec's uid and gid."""
    merge_groups: bool = True
    """Whether the user also gets the groups that the image lists it in."""
    volumes: Sequence[str] = ()
    """Directories that are created if missing, and stay writable below a read-only root."""
    sysctls: Mapping[str, str] = field(default_factory=dict)
    """Paths below /proc/sys, each with the file that covers it if the container has that path."""


@dataclass(frozen=True, slots=True)
class WritableLayer:
    """The writable layer of a container that sees the machine's files, and must not change them."""

    directory: str
    """Where the changes are kept. It is created, and must not exist."""
    places: Sequence[str] = ()
    """Directories in which the container is likely to write, for a sandbox that cannot make all of them writable."""


@dataclass(frozen=True, slots=True)
class ContainerSpec:
    """Everything a container needs, resolved: no reference is left to look up."""

    id: str
    name: str
    attempt: int
    argv: Sequence[str]
    env: Mapping[str, str]
    cwd: str
    log: str
    root: ImageRoot | None = None
    """The image's root file system; None if the container sees the machine's files."""
    layer: WritableLayer | None = None
    """For a container without a `root`: where its writes go; None if they go to the machine."""
    hostname: str = ''
    """The pod's host name, as in its `SandboxSpec`."""
    start_error: str = ''
    """Why the container cannot start on Kubernetes. The driver then only records a failed attempt."""
    runs_once: bool = False
    """Whether the container must not run twice. The driver then starts it only if its record survives a power cut."""
    tty: bool = False
    stdin: bool = False
    uid: int | None = None
    gid: int | None = None
    groups: Sequence[int] = ()
    rlimits: Mapping[str, tuple[int, int]] = field(default_factory=dict)
    oom_score_adj: int | None = None
    limits: Limits = Limits()
    resizable: bool = False
    """Whether a resize may give the container limits that it does not have at its start."""
    no_new_privs: bool = False
    capabilities: Sequence[int] | None = None
    """The capabilities in the container's bounding set; None keeps all."""
    privileged: bool = False
    """Whether a container with a `root` gets the machine's devices, with nothing of /proc and /sys masked.
    One with a `layer` may then write to /proc/sys and /sys."""
    own_users: bool = False
    """Whether a container with a `root` runs in its pod's own user namespace."""
    unmasked: bool = False
    """Whether nothing of /proc and /sys is masked."""
    seccomp: bool = False
    """Whether the default seccomp profile applies."""
    read_only_root: bool = False
    """Whether everything is read-only except the writable mounts, /dev and /proc."""
    share_pids: bool = False
    """Whether the container shares a PID namespace with the pod's other containers that have this set."""
    pids_of: str = ''
    """The id of another container, whose PID namespace this container joins."""
    host_pids: bool = False
    host_ipc: bool = False
    """As in the pod's `SandboxSpec`. A tracer learns both from its containers."""
    private_node: bool = False
    node_ipc: str = ''
    """For a tracer. See `knode.runtime.tracer.settings.Settings`."""
    mounts: Sequence[Mount] = ()
    hidden_pods: str = ''
    """For a container without a `root`: the node's /var/lib/kubelet/pods, whose view of volumes it must not get."""
    staging: str = ''
    """A directory that the driver may create for arranging the mounts. If it exists, it is empty."""
    facts: AttemptFacts = field(default_factory=AttemptFacts)

    def to_json(self) -> dict[str, Any]:
        return _shallow(self, 'facts') | {'meta': self.facts.to_json()}


def _shallow(data: ContainerRecord | ContainerSpec, *without: str) -> dict[str, Any]:
    """A dataclass's fields as a shallow dict. The encoder takes nested dataclasses, and a deep copy is expensive."""
    return {f.name: getattr(data, f.name) for f in fields(data) if f.name not in without}


@dataclass(frozen=True, slots=True)
class SandboxSpec:
    """The description from which a driver makes a pod's sandbox."""

    uid: str
    namespace: str
    name: str
    directory: str
    annotations: Mapping[str, str] = field(default_factory=dict)
    memory: Mapping[str, int] = field(default_factory=dict)
    """The directories to keep in memory while the sandbox lives, with their size limits; 0 is the system's default."""
    hostname: str = ''
    """The containers' host name; empty for the machine's own."""
    host_pids: bool = False
    """Whether containers see and can signal all processes of the machine."""
    host_ipc: bool = False
    """Whether the pod uses its host's System V IPC and POSIX message queues."""
    node_ipc: str = ''
    """The file in `node_root` that is the IPC namespace of that host; empty if the host is the machine."""
    address: str = ''
    own_network: bool = False
    """Whether the pod has its own network namespace. Otherwise its address is one of the machine's."""
    sysctls: Mapping[str, str] = field(default_factory=dict)
    shared: Sequence[str] = ()
    """The directories in which mounts pass from one container to the others."""
    node_root: int = -1
    """The descriptor of the mount namespace of the node's root directory, if the pod has volumes in it."""


@dataclass(frozen=True, slots=True)
class Stats:
    """The resource usage of one container at one moment."""

    cpu_ns: int
    """CPU time that the container's living processes have used since it started."""
    rss_bytes: int
    processes: int


@dataclass(frozen=True, slots=True)
class Streams:
    """Three descriptors for an exec session; the driver does not close them. `tty`: all three are one terminal."""

    stdin: int
    stdout: int
    stderr: int
    tty: bool = False


@dataclass(frozen=True, slots=True)
class Attachment:
    """A running container's streams: `stdin` is -1 when it has none. The receiver closes it."""

    stdin: int
    tty: bool


class RuntimeDriver(Protocol):
    """Runs the containers of pods. Any method may raise `ShimError`, but a sandbox that is gone is not an error."""

    name: str
    capabilities: Capabilities

    async def prepare(self) -> None:
        """Find out what this machine allows; `capabilities` are final afterwards. Raises ShimError."""

    async def close(self) -> None:
        """Disconnect from all sandboxes. They keep running."""

    async def open(self, sandbox: SandboxSpec, changed: Callable[[], None]) -> Handle:
        """Make the sandbox. `changed` is called, on the loop, after each change of what `observe` returns.

        Records of an earlier sandbox in the same directory stay visible, their running ones as killed.
        """

    async def recover(self, handle: Handle, changed: Callable[[], None]) -> bool:
        """Reconnect to an existing sandbox.

        True if it is the same one and alive. Its records are visible either way.
        """

    def alive(self, handle: Handle) -> bool: ...

    def observe(self, handle: Handle) -> tuple[ContainerRecord, ...]:
        """The sandbox's records, oldest attempt first; the last known ones if the sandbox is gone."""

    async def start(self, handle: Handle, spec: ContainerSpec) -> ContainerRecord:
        """Record an attempt, then start it. A failure to start is returned as a record with the reason StartError."""

    async def stop(self, handle: Handle, container_id: str, *, grace_s: float) -> None:
        """Send the stop signal, and kill after `grace_s`.

        Returns at once. A repeated call can only shorten the grace.
        """

    async def kill(self, handle: Handle, container_id: str, reason: str) -> None:
        """Send SIGKILL at once, and put `reason` into the container's record."""

    async def resize(self, handle: Handle, container_id: str, limits: Limits) -> None:
        """Change the limits of a running container, as far as the driver enforces any."""

    async def annotate(self, handle: Handle, container_id: str, changes: Mapping[str, Any]) -> None:
        """Change these fields of a record's `AttemptFacts`, durably."""

    def reannotate(self, uid: str, annotations: Mapping[str, str]) -> None:
        """Take the pod's changed annotations, which replace those of its `SandboxSpec`."""

    def probe_result(self, uid: str, container_id: str, probe: str) -> bool | None:
        """Whether the container passes its `readinessProbe`, `livenessProbe` or `startupProbe`.

        None if the driver does not decide that: the agent then runs the probe.
        """

    async def exec(
        self, handle: Handle, container_id: str, argv: Sequence[str], io: Streams, *, spare_children: bool = False
    ) -> int:
        """Run a command beside the container, with its user, environment and working directory, until it ends.

        Returns the exit code. Raises ShimError when it cannot be started.
        Cancelling kills it, and its process group unless `spare_children` is set.
        """

    def terminal(self, handle: Handle, container_id: str) -> tuple[int, int]:
        """(master, slave) of a new pseudo-terminal for `exec`, in the container's /dev/pts."""

    async def attach(self, handle: Handle, container_id: str, stdout: int, stderr: int) -> Attachment:
        """Copy output to the two pipes from now on; they are closed when the container ends."""

    async def close_stdin(self, handle: Handle, container_id: str) -> None: ...

    async def connect(self, handle: Handle, port: int, *, client: str = '') -> socket.socket:
        """A non-blocking connection to a port of the pod, from the address `client`. No other pod can answer it.

        client: LOCALHOST dials the localhost of a pod with its own network. Raises: OSError, NetworkError.
        """

    async def listen(self, handle: Handle, port: int) -> socket.socket:
        """A socket that accepts connections to a port of the pod, as one of its programs would. Raises as `connect`."""

    def forget(self, handle: Handle) -> None:
        """Drop all that is known of a pod that is gone for good."""

    async def remove(self, handle: Handle) -> None:
        """Kill all processes of the sandbox and remove it. Returns when none is left."""

    def stats(self, handle: Handle) -> Mapping[str, Stats]:
        """The resource usage of the sandbox's containers, by container id."""

    def memory_bytes(self, handle: Handle, container_id: str) -> int:
        """A container's memory, with shared pages counted once, unlike `rss_bytes`.

        It is slow, so only for doubtful cases.
        """


def runtime_features(drivers: Mapping[str, RuntimeDriver]) -> dict[str, Any]:
    """The runtime handlers (the nameless one first) and the features that the node's status lists."""
    handlers = {name: d.capabilities for name, d in {'': drivers[DEFAULT_DRIVER], **drivers}.items()}
    return {
        'runtimeHandlers': [
            {'name': n, 'features': {'recursiveReadOnlyMounts': can.has_mounts, 'userNamespaces': can.isolates_users}}
            for n, can in handlers.items()
        ],
        # An agent that cannot change groups cannot shed its own either.
        'features': {'supplementalGroupsPolicy': drivers[DEFAULT_DRIVER].capabilities.change_user},
    }
