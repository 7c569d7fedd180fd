"""What the parts of the benchmark share: the registry, a scratch directory and clocks."""

import contextlib
import resource
import time
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

import psutil

from bench.common import Settings, percentile
from bench.figures import Figures, emit
from kcore.env import Env
from knode.images.layers.unpacker import remove_trees
from knode.images.registry.hosts import Hosts
from knode.images.registry.images import ImageSettings, RegistryImages
from knode.node.linux.userns import UserIdMode
from knode.node.machine import architecture
from tests.support.registry.recipes import Recipe, agnhost, busybox
from tests.support.registry.server import RegistryServer


@dataclass
class Lab:
    settings: Settings
    directory: Path
    registry: RegistryServer
    ids: UserIdMode

    def wants(self, case: str) -> bool:
        return self.settings.wants('images', case)

    def count(self, full: int) -> int:
        return 1 if self.settings.smoke else full

    def image(self, recipe: Callable[[], Recipe]) -> str:
        """Publish an image with gzip layers, and return its name."""
        if (recipe.__name__, '1') not in self.registry.content.manifests:
            layers, config = recipe()
            self.registry.content.image(recipe.__name__, '1', layers, config=config, architecture=architecture())
        return f'{self.registry.address}/{recipe.__name__}:1'

    def large_image(self) -> str:
        """Publish a large image, Python's, with a few large files and many small ones."""
        return self.image(busybox if self.settings.smoke else agnhost)

    @contextlib.asynccontextmanager
    async def store(self) -> AsyncIterator[RegistryImages]:
        """An empty image store."""
        env = Env.real()
        root = self.directory / 'store'
        images = RegistryImages(env, ImageSettings(root, 'bench', architecture(), Hosts(), self.directory))
        try:
            await images.prepare()
            yield images
        finally:
            await images.close()
            await remove_trees(self.ids, [root])


def report_starts(case: str, cpu_s: Sequence[float], wall_s: Sequence[float]) -> float:
    """Report the times of container starts, and return the median CPU time in milliseconds."""
    figures = Figures()
    for name, samples in (('cpu', cpu_s), ('wall', wall_s)):
        figures.add(**{f'{name}_p{p}_ms': 1000 * percentile(sorted(samples), p / 100) for p in (50, 99)})
    emit('images', f'start, {case}', figures)
    return figures.median('cpu_p50_ms')


def children_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def processes_cpu_s(processes: Iterable[psutil.Process]) -> float:
    """CPU time of processes by their exact clocks (clock_getcpuclockid(3)), plus that of the children they reaped."""
    total = 0.0
    for process in processes:
        with contextlib.suppress(OSError, psutil.NoSuchProcess):  # it has ended, and its parent has its time
            times = process.cpu_times()
            total += time.clock_gettime(~process.pid << 3 | 2) + times.children_user + times.children_system
    return total
