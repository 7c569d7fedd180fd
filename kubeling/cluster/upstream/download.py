"""Takes upstream's programs out of their official images, and keeps them in the user's cache.

Each image has its program in /usr/local/bin. Source: build/server-image in the repository of Kubernetes.
"""

import asyncio
import os
import posixpath
from pathlib import Path

from kcore import filelocks
from kcore.env import Env
from knode.images.door.directories import remove_tree
from knode.images.door.layers import LayerError, LayerStream, TarReader, limits
from knode.images.reference import parse_reference
from knode.node.errors import ImageError, os_text
from kubeling.build.cache import BuildCache
from kubeling.build.errors import BuildError
from kubeling.build.platforms import Platform
from kubeling.build.progress import Progress
from kubeling.build.registries import Registries
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import PROGRAMS
from kubeling.cluster.settings.model import ClusterSettings

REGISTRY = 'registry.k8s.io'


def download(version: str, folder: Path, settings: ClusterSettings, env: Env) -> None:
    """Put the programs that are missing into a directory, through the cluster's mirrors. Raises ClusterError."""
    registries = Registries(settings.registry_mirrors, settings.insecure_registries)
    try:
        env.disk.mkdir(folder)
        with filelocks.locked(folder / '.lock') as lock:  # tests start several clusters at once
            # The layers are of no use afterwards, so they do not go to the builder's own cache.
            layers = BuildCache(env, folder / '.layers', lock)
            env.disk.mkdir(layers.root / 'blobs')
            env.disk.mkdir(layers.drafts)
            try:
                for name in PROGRAMS:
                    if not env.disk.exists(folder / name):
                        _pull(f'{REGISTRY}/{name}:v{version}', folder / name, registries, layers)
            finally:
                remove_tree(layers.root)
    except (BuildError, ImageError, LayerError) as e:
        raise ClusterError(str(e)) from e
    except OSError as e:
        raise ClusterError(os_text(e)) from e


def _pull(image: str, program: Path, registries: Registries, layers: BuildCache) -> None:
    progress = Progress(layers.env.clock, quiet=False)
    inside = f'/usr/local/bin/{program.name}'
    draft = layers.draft() / program.name
    with progress.step(f'Pulling {image}'):
        pulled = asyncio.run(registries.client(layers, progress).pull(parse_reference(image), Platform.own()))
        if not any(_extract(layers.blob(layer.digest), inside, draft) for layer in reversed(pulled.layers)):
            raise ImageError(f'{image} has no {inside}')
    draft.chmod(0o755)
    draft.rename(program)


def _extract(layer: Path, inside: str, target: Path) -> bool:
    """Copy one file out of a packed layer. Returns whether the layer has it."""
    with layer.open('rb') as packed:
        reader = TarReader(LayerStream(packed, limits.bytes_max(layer.stat().st_size)))
        for entry in reader:
            if entry.size and posixpath.normpath(posixpath.join('/', os.fsdecode(entry.name))) == inside:
                with target.open('wb') as file:
                    file.writelines(reader.content())
                    file.flush()
                    os.fsync(file.fileno())
                return True
    return False
