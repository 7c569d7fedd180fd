"""The checkpoints of pods: the state that a restarted agent needs to take over their sandboxes and addresses.

One JSON file a pod, in the pod's directory, with a checksum. Written before the first container starts. Only that a pod
was ended is synced: a power cut ends every container anyway, and `salvage` rebuilds what is lost or damaged.
"""

from dataclasses import astuple, dataclass, fields, replace
from pathlib import Path

import orjson
import structlog

from kcore.env import Env
from kcore.meta.objects import Obj
from kcore.statefile import add_checksum, verify_checksum
from knode.images.layers.removal import remove_tree
from knode.pods.model import PodFailure
from knode.pods.prepared_claims import Claim
from knode.runtime.driver import Handle
from knode.runtime.records import parse_record

log = structlog.get_logger('knode.checkpoint')

CHECKPOINT_FILE = 'pod.json'


@dataclass(frozen=True, slots=True)
class Checkpoint:
    """The stored state of one pod on this node."""

    pod: Obj
    """The API object as last seen, with the resources that the node has granted."""
    address: str = ''
    start_time: str = ''
    handle: Handle | None = None
    failure: PodFailure | None = None
    level: str = ''
    """The Pod Security level that the pod's namespace enforced when it was last read; empty: not known."""
    claims: tuple[Claim, ...] = ()
    """The ResourceClaims that are prepared for the pod."""
    volume_groups: tuple[int, ...] = ()
    """The supplemental groups that the pod's PersistentVolumes give to its containers."""

    @property
    def uid(self) -> str:
        return str(self.pod['metadata']['uid'])

    def to_json(self) -> bytes:
        text = orjson.dumps(
            {
                'version': 1,
                'pod': self.pod,
                'address': self.address,
                'start_time': self.start_time,
                'handle': self.handle,
                'verdict': astuple(self.failure) if self.failure else None,
                'level': self.level,
                'claims': self.claims,
                'volume_groups': self.volume_groups,
            }
        )
        return add_checksum(text)

    @classmethod
    def from_json(cls, data: bytes) -> Checkpoint:
        """A stored checkpoint. Raises KeyError, TypeError and ValueError."""
        raw = verify_checksum(data)
        handle = raw['handle'] and {'address': raw['address'], 'traced_policies': False, **raw['handle']}
        failure = raw['verdict'] and dict(zip((f.name for f in fields(PodFailure)), raw['verdict'], strict=False))
        return parse_record(cls, raw | {'handle': handle, 'failure': failure})


class Checkpoints:
    """The checkpoints of all pods, each in its pod's directory."""

    def __init__(self, env: Env, data_dir: Path) -> None:
        self._env = env
        self.root = data_dir / 'pods'

    def directory(self, uid: str) -> Path:
        return self.root / uid

    async def save(self, checkpoint: Checkpoint) -> None:
        directory = self.directory(checkpoint.uid)
        if checkpoint.failure is None:
            self._write(directory, checkpoint.to_json(), sync=False)
        else:
            await self._env.disk.offload(lambda: self._write(directory, checkpoint.to_json(), sync=True))

    def _write(self, directory: Path, data: bytes, *, sync: bool) -> None:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)  # unsynced, as what is in it
        self._env.disk.replace(directory / CHECKPOINT_FILE, data, sync=sync)

    def load(self) -> list[Checkpoint]:
        """Read all checkpoints. An unreadable one is logged and left for `without_checkpoint`."""
        found = []
        for name in self._env.disk.listdir(self.root):
            try:
                found.append(
                    self._in_place(Checkpoint.from_json(self._env.disk.read(self.root / name / CHECKPOINT_FILE)))
                )
            except FileNotFoundError, NotADirectoryError:
                continue
            except (KeyError, TypeError, ValueError) as e:
                log.error('pod checkpoint is damaged', directory=name, err=str(e))
        return found

    def _in_place(self, checkpoint: Checkpoint) -> Checkpoint:
        """A checkpoint whose handle names the pod's directory here, also if the node's data were copied or moved.

        Such a handle matches no shim: that of a copy belongs to the original, and a moved one uses the old paths.
        """
        handle = checkpoint.handle
        directory = self.directory(checkpoint.uid)
        if handle is None or handle.driver != 'process' or Path(handle.directory).resolve() == directory.resolve():
            return checkpoint
        return replace(checkpoint, handle=replace(handle, directory=str(directory), start_ticks=-1))

    def without_checkpoint(self, known: set[str]) -> list[Path]:
        """The pod directories that have no valid checkpoint."""
        return [self.root / n for n in self._env.disk.listdir(self.root) if n not in known]

    async def remove(self, uid: str) -> None:
        """Delete the pod's directory with everything in it."""
        try:
            await self._env.disk.offload(remove_tree, self.directory(uid))
        except OSError as e:  # the next agent tries again
            log.error('pod directory not removed', uid=uid, err=str(e))
