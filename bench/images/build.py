"""The inner loop: a change to the last COPY, `kctl image build` with its load into a node, and a pod of the result."""

import asyncio
import os
import subprocess
import sys
from pathlib import Path

from bench.common import now
from bench.figures import Figures, emit
from bench.images.lab import Lab, children_cpu_s
from bench.images.pods import TIMEOUT_S, connected
from bench.images.start import SLEEP
from kclient.api import Client
from kcore.meta.gvk import PODS
from knode.images.layers.removal import remove_tree
from tests.lab.localcluster import OFFLINE

EDITS = 10
FILES = 200
DOCKERFILE = """\
FROM {base}
WORKDIR /app
COPY requirements.txt .
RUN mkdir lib && for n in $(seq {files}); do cp requirements.txt lib/$n; done && chown -R 1000 lib
COPY src src
USER 1000
"""


async def measure(lab: Lab, data: Path) -> None:
    context = lab.directory / 'project'
    cache = lab.directory / 'build-cache'
    figures = Figures()
    (context / 'src').mkdir(parents=True)
    (context / 'Dockerfile').write_text(DOCKERFILE.format(base=lab.large_image(), files=lab.count(FILES)))
    (context / 'requirements.txt').write_text('one\n')
    for number in range(lab.count(FILES)):
        (context / f'src/{number}.py').write_text(f'value = {number}\n' * 400)
    environment = os.environ | OFFLINE | {'KUBELING_BUILD_CACHE': str(cache), 'KUBECONFIG': str(data / 'kubeconfig')}
    async with connected(data) as pods:
        for edit in range(lab.count(EDITS) + 1):  # the first build fills the cache
            (context / 'src/0.py').write_text(f'edit = {edit}\n')
            command = [sys.executable, '-m', 'kctl', 'image', 'build', '-q', '-t', f'app:{edit}', str(context)]
            began = now()
            cpu = children_cpu_s()
            subprocess.run(command, env=environment, check=True, stdout=subprocess.DEVNULL)
            built = now()
            cpu = children_cpu_s() - cpu
            await asyncio.wait_for(_ready(pods.client, f'app:{edit}'), TIMEOUT_S)
            if edit:
                figures.add(rebuild_s=built - began, cpu_s=cpu, edit_to_ready_s=now() - began)
    remove_tree(cache)
    emit('images', 'rebuild', figures)


async def _ready(client: Client, image: str) -> None:
    """Create a pod as `kubectl run` does, and wait until it is Ready."""
    name = image.replace(':', '-')
    spec = {'containers': [{'name': 'c', 'image': image, 'command': list(SLEEP)}], 'terminationGracePeriodSeconds': 0}
    made = await client.create(PODS, {'metadata': {'name': name, 'namespace': 'default'}, 'spec': spec})
    version = made['metadata']['resourceVersion']
    async for event in client.watch(PODS, 'default', resource_version=version, field_selector=f'metadata.name={name}'):
        if any(
            (c['type'], c['status']) == ('Ready', 'True') for c in event.object.get('status', {}).get('conditions', ())
        ):
            return
    raise RuntimeError(f'the watch of pod {name} has ended')
