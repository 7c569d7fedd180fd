"""Unpacks the volumes, images and registry of a saved cluster into the directories of a new one."""

import contextlib
import os
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import cast

from kcore.contracts.registry import FOLDER as REGISTRY
from kcore.env import Env
from kcore.statefile import write_state
from knode.images.door.directories import remove_tree
from knode.images.door.layers import FILES
from knode.images.door.stored import METADATA, Layer, Records, StoredImage, add_former_port, name_of
from knode.images.reference import parse_reference
from knode.images.registry.manifests import ImageConfig
from knode.localvolumes.operations import DATA_FOLDER
from knode.node.errors import NodeError
from knode.node.linux import userns
from knode.node.linux.inheritance import pass_nothing_on
from knode.node.linux.userns import UserIdMode
from knode.runtime.choice import SandboxKind, SandboxSetting, choose_sandbox
from kubeling.cluster.archives.backup.hand_made import UnpackedRoots
from kubeling.cluster.archives.saved import consent, trees
from kubeling.cluster.archives.saved.copier import Job
from kubeling.cluster.archives.saved.file import SavedFile, refusing
from kubeling.cluster.archives.saved.index import Image
from kubeling.cluster.archives.saved.parts import Damaged
from kubeling.cluster.settings.layout import Layout


def names_of_nodes(layout: Layout) -> list[str]:
    return [layout.node_name(n) for n in range(1, layout.settings.nodes + 1)]


def ids_of_new_nodes(sandbox: str, directory: Path) -> UserIdMode | None:
    """The user ids that new nodes with these settings will give their containers. Raises BadSetting.

    directory:  a directory on the file system that will hold their images.
    """
    if choose_sandbox(cast('SandboxSetting', sandbox), directory).kind is SandboxKind.TRACING:
        return UserIdMode.TRACED
    best = userns.best_user_id_mode()
    return (
        UserIdMode.SINGLE
        if best is UserIdMode.RANGE and os.environ.get('KNODE_USER_IDS') == UserIdMode.SINGLE
        else best
    )


@dataclass(frozen=True, slots=True)
class SavedFiles:
    file: SavedFile
    volumes: Path
    images: Path
    """Two empty directories: for the volumes' homes, and for the nodes' images."""
    nodes: Sequence[str]
    env: Env

    @contextlib.contextmanager
    def unpacking(self, ids: UserIdMode | None, *, sync: bool) -> Iterator[None]:
        """Unpack the volumes, layers and image registry in child processes during the block.

        Raises ClusterError, OSError.
        """
        index = self.file.index
        volumes = [
            Job(f'volume {name}', 'volume', self.volumes / name / DATA_FOLDER, part=volume.part, size=volume.size)
            for name, volume in index.volumes.items()
        ]
        images = [
            Job(f'layer {chain}', 'layer', self._layer(chain, ids) / FILES, part=part)
            for chain, part in index.layers.items()
            if ids  # without a sandbox no image runs
        ]
        if index.registry:
            images.append(Job('the registry', 'files', self.images / REGISTRY, part=index.registry))
        consent.require_room(self.file, (self.volumes, _room(volumes)), (self.images, _room(images)))
        for job in (*volumes, *images):
            self.env.disk.mkdir(job.tree.parent.parent)
            self.env.disk.mkdir(job.tree.parent)
        with trees.unpacking(self.file, [*volumes, *images], ids, [self.volumes, self.images] if sync else []):
            with refusing(self.file.path):
                for image in index.images if ids else ():
                    self._record(image, ids)
            yield
        if index.registry:
            add_former_port(self.env.disk, self.images, index.registry_port)

    def _layer(self, chain: str, ids: UserIdMode | None) -> Path:
        return self.images / f'layers-{ids}' / name_of(chain)

    def _record(self, image: Image, ids: UserIdMode | None) -> None:
        """Write the records of an image and its layers. An agent adds a layer's checksum when it first reads it."""
        for number, (chain, diff_id) in enumerate(zip(image.chain, image.config.diff_ids, strict=True)):
            layer = Layer(chain, diff_id, image.chain[:number][::-1])
            write_state(self.env.disk, self._layer(chain, ids) / METADATA, asdict(layer), sync=False)
        fields = image.model_dump(exclude={'nodes'})
        stored = StoredImage(config=ImageConfig(**fields.pop('config')), **fields)
        try:
            references = [parse_reference(name) for name in (*image.tags, *image.digests)]
        except NodeError as e:
            raise Damaged(f'an image has a wrong name: {e}') from e
        saved = Layout(Path(), self.file.index.settings)
        are_the_same = [*self.nodes] == names_of_nodes(saved)  # else pods move, and every node gets every image
        for node in self.nodes:
            if node in image.nodes or not are_the_same:
                records = Records(self.env, self.images, node)
                records.put(stored, [], '')
                for reference in references:
                    records.remember(reference)


async def unpack_roots(file: SavedFile, data: Path, ids: UserIdMode | None, env: Env, *, sync: bool) -> None:
    """Put the hand-made volumes into the nodes' folders in a new cluster's directory. Raises ClusterError, OSError."""
    stage = data / 'run' / '.unpacking-roots'
    saved = file.index.roots or ()
    jobs = [
        Job('the hand-made volumes', 'volume', stage / str(number), part=roots.part, size=None)
        for number, roots in enumerate(saved)
    ]
    if not jobs:
        return
    remove_tree(stage)
    try:
        env.disk.mkdir(stage)
        pass_nothing_on(stage)
        consent.require_room(file, (stage, _room(jobs)))
        with trees.unpacking(file, jobs, ids, [stage] if sync else []):
            pass
        for job, roots in zip(jobs, saved, strict=True):
            tree = UnpackedRoots.of(job.tree, roots.paths)
            await tree.put_in_place(data, {folder: folder for folder in tree.found}, ids, env)
    finally:
        remove_tree(stage)


def _room(jobs: Sequence[Job]) -> int:
    return sum(job.part.room for job in jobs if job.part)
