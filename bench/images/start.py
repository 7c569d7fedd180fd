"""Starting `busybox sleep` in an open sandbox, until it runs. CPU time is that of caller, shim and container."""

import subprocess
import time
from pathlib import Path

import psutil

from bench.common import BenchError, now
from bench.figures import Figures, emit
from bench.images.lab import Lab, processes_cpu_s, report_starts
from kcore.env import Env
from knode.images.reference import parse_reference
from knode.images.registry.keyring import Keyring
from knode.images.registry.progress import Progress
from knode.runtime.driver import ContainerSpec, ImageRoot, SandboxSpec
from knode.runtime.process import ProcessDriver
from tests.support.registry.recipes import busybox

SLEEP = ('/bin/busybox', 'sleep', '1000')
STARTS = 200


async def measure(lab: Lab) -> None:
    samples: dict[str, list[tuple[float, float]]] = {'plain process': [], 'host: container': [], 'image container': []}
    driver = ProcessDriver(Env.real())
    async with lab.store() as images:
        layers = (await images.pull(parse_reference(lab.image(busybox)), Keyring(), Progress())).layers
        await driver.prepare()
        try:
            for n in range(lab.count(STARTS)):
                samples['plain process'].append(_process())
                samples['host: container'].append(await _container(driver, images.place.root / f'h{n}', ()))
                samples['image container'].append(await _container(driver, images.place.root / f'i{n}', layers))
        finally:
            await driver.close()
    cpu_ms = {case: report_starts(case, *zip(*pairs, strict=True)) for case, pairs in samples.items()}
    extra = cpu_ms['image container'] - cpu_ms['plain process']
    emit('images', 'start, image container', Figures({'added_cpu_ms': [extra]}))


def _process() -> tuple[float, float]:
    began = now()
    own = time.thread_time()
    with subprocess.Popen(SLEEP) as process:
        wall = now() - began
        own = time.thread_time() - own
        cpu = own + processes_cpu_s([psutil.Process(process.pid)])
        process.kill()
    return cpu, wall


async def _container(driver: ProcessDriver, directory: Path, layers: tuple[str, ...]) -> tuple[float, float]:
    directory.mkdir()
    name = directory.name
    root = ImageRoot(layers, f'{directory}/upper', f'{directory}/work') if layers else None
    spec = ContainerSpec(name, 'c', 0, SLEEP, {}, '/', f'{directory}/log', root=root, staging=f'{directory}/staging')
    handle = await driver.open(SandboxSpec(name, 'bench', name, str(directory), hostname=name), lambda: None)
    try:
        shim = psutil.Process(handle.pid)
        before = processes_cpu_s([shim, *shim.children(recursive=True)])
        began = now()
        own = time.thread_time()
        record = await driver.start(handle, spec)
        wall = now() - began
        own = time.thread_time() - own
        if not record.running:
            raise BenchError(record.message)
        return own + processes_cpu_s([shim, *shim.children(recursive=True)]) - before, wall
    finally:
        await driver.remove(handle)
        driver.forget(handle)
