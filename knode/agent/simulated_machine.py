"""A simulated machine for a real node agent: every pod is simulated, and every image exists.

It reads nothing from the kernel, so it works on any system and its figures repeat. Volumes and logs are real files.
"""

import hashlib
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from kcore.contracts.localvolumes import SIMULATED_STORE, STORE_KEY
from kcore.contracts.programs import is_machine_program
from kcore.env import Clock, Env
from kcore.meta.objects import Obj
from knode.agent.platform import Platform, address_pool
from knode.images.catalogue import Image
from knode.images.reference import parse_reference
from knode.images.store import ImageStore
from knode.node.config import NodeConfig
from knode.node.errors import ImageError
from knode.node.status import SIMULATED_DISK_BYTES, simulated_machine
from knode.node.thresholds import SignalLevel
from knode.pods.checkpoint import Checkpoint, Checkpoints
from knode.pods.stats.model import UsageReading
from knode.runtime.driver import DEFAULT_DRIVER
from knode.runtime.scripts import SimulatedProgram, program_of
from knode.runtime.simulated import SavedPod, SimulatedDriver

SETTINGS: Mapping[str, Any] = {
    'cpu': '16',
    'memory': '64Gi',
    'proxy_mode': 'none',
    'memory_dir': '',
    'log_store_size': '0',
    'image_gc_high_threshold': 100,
    'image_sources': ('catalogue',),
    'labels': {STORE_KEY: SIMULATED_STORE},
}
"""The `NodeConfig` settings of a simulated machine."""


@dataclass(frozen=True, slots=True)
class Saved:
    """A snapshot of a simulated machine's pods."""

    checkpoints: Mapping[str, Checkpoint] = field(default_factory=dict)
    pods: tuple[SavedPod, ...] = ()
    boots: int = 0


class SimulatedMachine:
    """A simulated machine. It keeps its pods' records when its agent ends, as a disk would."""

    def __init__(self, config: NodeConfig, env: Env, programs: Mapping[str, SimulatedProgram], saved: Saved) -> None:
        self._config = config
        self._env = env
        self._programs = programs
        self._checkpoints = _Checkpoints(env, config.data_dir, saved.checkpoints)
        self.driver = SimulatedDriver(env, programs)
        self.driver.load(saved.pods, self._checkpoints.root)
        self._boots = saved.boots
        self.disk_full = False

    def save(self, stored_status: Callable[[Obj], Obj]) -> Saved:
        """Take a snapshot. It includes each pod's status in the API, so that the next agent has no change to report."""
        kept = {
            uid: replace(c, pod={**c.pod, 'status': stored_status(c.pod)}) for uid, c in self._checkpoints.kept.items()
        }
        return Saved(kept, self.driver.save(), self._boots)

    def power_off(self) -> None:
        self.driver.power_off()
        self._boots += 1

    def platform(self) -> Platform:
        config = self._config
        machine = simulated_machine(config.name, config.cpu, config.memory, config.pods, self._boots)
        return Platform(
            machine,
            dict.fromkeys((DEFAULT_DRIVER, self.driver.name), self.driver),
            _Images(self._env, config.data_dir / 'images', self._programs),
            self._checkpoints,
            address_pool(config),
            _idle_host,
            lambda: SignalLevel(0 if self.disk_full else SIMULATED_DISK_BYTES, SIMULATED_DISK_BYTES),
            config.data_dir / 'root',
        )


def _idle_host(clock: Clock) -> tuple[UsageReading, UsageReading]:
    nothing = UsageReading(clock.wall(), clock.monotonic(), 0, 0)
    return nothing, nothing


class _Checkpoints(Checkpoints):
    """Pod checkpoints kept in memory, so that a snapshot copies no files."""

    def __init__(self, env: Env, data_dir: Path, kept: Mapping[str, Checkpoint]) -> None:
        super().__init__(env, data_dir)
        self.kept = dict(kept)

    async def save(self, checkpoint: Checkpoint) -> None:
        self.kept[checkpoint.uid] = checkpoint

    def load(self) -> list[Checkpoint]:
        for uid in self.kept:
            self.directory(uid).mkdir(parents=True, exist_ok=True)
        return list(self.kept.values())

    async def remove(self, uid: str) -> None:
        self.kept.pop(uid, None)
        await super().remove(uid)


class _Images(ImageStore):
    def __init__(self, env: Env, root: Path, programs: Mapping[str, SimulatedProgram]) -> None:
        super().__init__(env, root)
        self._programs = programs

    def find(self, reference: str, *, stand_in: bool = True) -> Image:
        if not is_machine_program(reference):
            parse_reference(reference)
        problem = program_of(self._programs, reference).pull_error
        if problem:
            raise ImageError(problem)
        return Image(reference, f'sha256:{hashlib.sha256(reference.encode()).hexdigest()}', (reference,))

    def listed(self) -> list[dict[str, Any]]:
        return []
