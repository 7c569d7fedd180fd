"""What the agent must know about one attempt to run a container, also after its own restart.

The runtime driver keeps the facts with the attempt's record. In `shim.json` and towards the shim they are a JSON object
called `meta`; unknown fields of it are ignored, and defaults are left out.
"""

from collections.abc import Mapping
from dataclasses import dataclass, fields
from typing import Any

NOTICE_S = 0.4
"""How long a container has to live before its status shows that it runs; see `knode.pods.noticing`."""


@dataclass(frozen=True, slots=True)
class AttemptFacts:
    """The agent's own data about one attempt of a container, which are stored with its record."""

    image: str = ''
    """The image, as the pod's spec names it."""
    image_id: str = ''
    kind: str = 'main'
    sandbox: str = ''
    """The identity of the sandbox in which the attempt was started."""
    backoff_s: float = 0.0
    """Pause between the end of this attempt and the next one."""
    resources: Mapping[str, Any] | None = None
    """The requests and limits that the container was started with or last resized to; None if unknown."""
    pod_resources: Mapping[str, Any] | None = None
    """The pod-level resources at the container's start or last resize, if the pod had any."""
    round: int = 0
    """How often all containers of the pod were restarted before this attempt."""
    noticed_at_once: bool = False
    """Whether the container is simulated, and its script says that it outlives `NOTICE_S`."""
    volume_images: tuple[str, ...] = ()
    """The ids of the images that the container mounts as volumes."""

    user: Mapping[str, Any] | None = None
    """The user and group ids of the container's first process, as the pod's status shows them."""
    stop_signal: int = 0
    """The signal that asks the container to stop; 0 means SIGTERM."""
    mounts: int = 0
    """The number of the container's mounts; 0 if it shares the node's mount namespace."""
    own_root: bool = False
    """Whether the container's root is made of an image's layers."""
    cgroups: tuple[str, ...] = ()
    """The files by which a process enters its control groups."""
    limit_files: bool = False
    """Whether plain files state the container's limits (`knode.runtime.limit_files`)."""
    limits: tuple[int, ...] = ()
    """The values of the `Limits` that were written to the container's control groups or limit files."""

    ready: bool | None = None
    started: bool | None = None
    """The last result of the startup probe, as `ready` is that of the readiness probe; None before the first."""
    replaced: bool = False
    """Whether another attempt of the container follows, whatever the restart policy says."""
    post_start_error: str = ''
    checks_permissions: bool = False
    """Whether a tracer checks the file permissions of its users, on a node with one user id."""
    permissions_error: str = ''
    """Why none does, although the container has another user than root, or groups."""
    switch_error: str = ''
    """Why a process does not see the user that it has switched to, on a node with one user id."""
    refused_calls: tuple[str, ...] = ()
    """The system calls that a traced container has tried, and that its sandbox cannot provide."""
    reason: str = ''
    """Why the agent killed the container."""

    def to_json(self) -> dict[str, Any]:
        return {f.name: value for f in fields(self) if (value := getattr(self, f.name)) != f.default}
