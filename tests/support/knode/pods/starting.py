"""Starts one container on a node whose driver runs nothing, and keeps what the driver and the API were told."""

from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from knode.images.catalogue import Image
from knode.node.linux.userns import UserIdMode
from knode.pods.host import NodeServices
from knode.pods.metrics import KubeletMetrics
from knode.pods.model import Start, containers_of
from knode.pods.probe_metrics import ProbeMetrics
from knode.pods.start import Starter
from knode.pods.state import PodState
from knode.runtime.driver import Capabilities, ContainerRecord, ContainerSpec

ROOT = Capabilities(change_user=True, isolates_fs=True, isolates_pids=True, isolates_users=True, ids=UserIdMode.ROOT)
RANGE = replace(ROOT, change_user=False, ids=UserIdMode.RANGE)
SINGLE = replace(RANGE, ids=UserIdMode.SINGLE)
TRACED = Capabilities(ids=UserIdMode.TRACED)
BARE = Capabilities()
"""A node without namespaces and without tracing."""
SIMULATED = Capabilities(simulated=True)

IMAGE = Image('app:1', 'sha256:app', cmd=('serve',), layers=('/no/layer',))
PROGRAM = Image('host:/bin/true', 'host:/bin/true', entrypoint=('/bin/true',))

_METRICS = {'metrics': KubeletMetrics(), 'probe_metrics': ProbeMetrics()}  # building them is most of a start's time


class Machine:
    """A disk whose /etc and /proc/sys have only the given files."""

    def __init__(self, disk, files):
        self._disk = disk
        self._files = {Path(path): text.encode() for path, text in files.items()}

    def __getattr__(self, name):
        return getattr(self._disk, name)

    def exists(self, path):
        return path in self._files if _is_replaced(path) else self._disk.exists(path)

    def read(self, path, *limit):
        if not _is_replaced(path):
            return self._disk.read(path, *limit)
        if path not in self._files:
            raise FileNotFoundError(path)
        return self._files[path]


def _is_replaced(path):
    return path.is_relative_to('/etc') or path.is_relative_to('/proc/sys')


@dataclass
class Started:
    """The result of one attempt to start a container."""

    state: PodState
    host: NodeServices | None = None
    spec: ContainerSpec | None = None
    """What the driver was asked to run; None if the container waits."""
    events: dict[str, str] = field(default_factory=dict)
    """The last message of each reason."""

    @property
    def refusal(self):
        """Why the container waits, as `Reason: message`; empty if it was started."""
        return ''.join(f'{wait.reason}: {wait.message}' for wait in self.state.waits.values())

    @property
    def remarks(self):
        """The reasons of the events that a plain start does not have."""
        return sorted(self.events.keys() - {'Created', 'Started'})

    @property
    def mounts(self):
        return {mount.target: mount for mount in self.spec.mounts}


@pytest.fixture
def start(env, make_pod, make_state):
    async def start(
        container=None, *, can=ROOT, image=IMAGE, pod=None, attempt=0, records=(), node=None, files=None, **more
    ):
        """Start the container `c`. It is the pod's only one, unless `pod` lists the containers.

        pod: the pod's spec. node: fields of `NodeServices`. files: those of the machine's /etc and /proc/sys.
        more: `volume_images`, `own_network`, and fields of the pod's checkpoint.
        """

        async def run(handle, spec):
            started.spec = spec
            return ContainerRecord(spec.id, spec.name, spec.attempt, started_ns=1, facts=spec.facts)

        async def images(action):
            return image, volume_images

        async def verify(reference):
            return ''

        def event(pod, kind, reason, message, field_path):
            started.events[reason] = message

        volume_images = more.pop('volume_images', {})
        own = {'name': 'c', 'image': image.reference, **(container or {})}
        state = make_state(make_pod(**{'containers': [own], **(pod or {})}), *records, can=can, start=run)
        handle = replace(state.handle, own_network=more.pop('own_network', False))
        state.checkpoint = replace(state.checkpoint, address='127.64.0.2', handle=handle, **more)
        state.paths.volumes.mkdir(parents=True, exist_ok=True)
        for volume in state.pod['spec'].get('volumes', ()):
            if not (state.paths.volumes / volume['name']).is_symlink():
                (state.paths.volumes / volume['name']).mkdir(exist_ok=True)
        started = Started(state)
        services = {
            'addresses': SimpleNamespace(host_ips=lambda ip: (ip,), addresses_of=lambda ip: (ip,)),
            'objects': SimpleNamespace(services=lambda namespace, own_network: ()),
            'events': SimpleNamespace(event=event),
            'images': SimpleNamespace(verify=verify, registry=None),
            'stand_in_files': 'machine',
            **dict.fromkeys(('drivers', 'checkpoints', 'statuses')),
            **_METRICS,
            **(node or {}),
        }
        host = NodeServices(replace(env, disk=Machine(env.disk, files or {})), 'n1', '127.0.0.1', **services)
        started.host = host
        unconfined = SimpleNamespace(check=lambda reference: None, image=lambda found: found)
        [(c, kind)] = [(c, kind) for c, kind in containers_of(state.pod['spec']) if c['name'] == 'c']
        await Starter(host, state, SimpleNamespace(images=images), unconfined).start(Start(c, kind, attempt, 0.0))
        return started

    return start
