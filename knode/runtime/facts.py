"""What the agent must know about one attempt to run a container, also after its own restart.

The runtime driver keeps the facts with the attempt's record. In `shim.json` and towards the shim they are a JSON object
called `meta`; unknown fields of it are ignored, and defaults are left out.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, fields
from typing import Any


@dataclass(frozen=True, slots=True)
class Facts:
    image: str = ''
    """As the pod's spec names it."""
    image_id: str = ''
    kind: str = 'main'
    sandbox: str = ''
    """Identity of the sandbox in which it was started."""
    backoff_s: float = 0.0
    """Pause between the end of this attempt and the next one."""
    resources: Mapping[str, Any] | None = None
    """What the container was started with or last resized to; None: unknown."""

    user: Mapping[str, Any] | None = None
    """Ids of its first process, as the pod's status shows them."""
    stop_signal: int = 0
    """What asks it to end; 0: SIGTERM."""
    mounts: int = 0
    """How many mounts were made for it; 0: it shares the mount namespace of the node."""
    own_root: bool = False
    """It runs in the layers of an image."""
    cgroups: Sequence[str] = ()
    """The files by which a process enters its control groups."""

    cwd: str = ''
    uid: int | None = None
    gid: int | None = None
    groups: Sequence[int] = ()
    no_new_privs: bool = False
    capabilities: Sequence[int] | None = None
    """From `cwd` to here only with shims of the first protocol (`knode.runtime.shim_v1`); later ones know by themselves
    what a command beside the container has in common with it."""

    ready: bool | None = None
    started: bool | None = None
    """Last verdicts of its probes; None: there is none yet."""
    replaced: bool = False
    """Another attempt follows, whatever the restart policy says."""
    post_start_error: str = ''
    reason: str = ''
    """Why the agent killed it."""

    def to_json(self) -> dict[str, Any]:
        return {f.name: value for f in fields(self) if (value := getattr(self, f.name)) != f.default}

    @classmethod
    def from_json(cls, data: Mapping[str, Any]) -> Facts:
        known: dict[str, Any] = {name: data[name] for name in _NAMES & data.keys()}
        known |= {name: tuple(value) for name, value in known.items() if isinstance(value, list)}
        return cls(**known)


_NAMES = frozenset(f.name for f in fields(Facts))
