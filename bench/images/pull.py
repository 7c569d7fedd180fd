"""Pulling and unpacking into an empty store, beside GNU tar on the same layers."""

import json
import subprocess
import tempfile
import time

from bench.common import now
from bench.figures import Figures, emit
from bench.images.lab import Lab, children_cpu_s
from knode.images.reference import parse_reference
from knode.images.registry.keyring import Keyring
from knode.images.registry.progress import Progress


async def measure(lab: Lab) -> None:
    reference = parse_reference(lab.large_image())
    content = lab.registry.content
    manifest = json.loads(content.manifests[reference.repository, reference.tag][1])
    ours = Figures()
    tar = Figures()
    for _ in range(lab.count(3)):
        async with lab.store() as images:
            began = now()
            own = time.thread_time()
            children = children_cpu_s()
            image = await images.pull(reference, Keyring(), Progress())
            ours.add(
                packed_mb=image.size_bytes / 1e6,
                wall_s=now() - began,
                download_cpu_s=time.thread_time() - own,
                unpack_cpu_s=children_cpu_s() - children,
            )
        with tempfile.TemporaryDirectory(dir=lab.directory) as target:
            children = children_cpu_s()
            for layer in manifest['layers']:
                subprocess.run(['tar', '-xzC', target], input=content.blobs[layer['digest']], check=True)
            tar.add(unpack_cpu_s=children_cpu_s() - children)
    emit('images', 'pull and unpack', ours, ('tar -xz', tar))
