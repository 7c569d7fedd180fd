"""The stand-in of a web server gets the directory in which its image has its pages, unless a volume is there."""

from dataclasses import replace
from pathlib import Path, PurePosixPath

from knode.images.layers.removal import remove_tree
from knode.node.linux.host import replace_file
from knode.pods.host import NodeServices
from knode.pods.state import PodState
from knode.pods.steps.step import Container, Described
from knode.runtime.driver import ContainerSpec, Mount


class Pages:
    """The step that mounts the default page of a web server's stand-in."""

    def __init__(self, host: NodeServices) -> None:
        self._disk = host.env.disk

    async def __call__(self, state: PodState, container: Container, spec: ContainerSpec) -> Described:
        if container.image.pages is None or not state.driver.capabilities.has_mounts:
            return spec, ()
        target, index = container.image.pages
        if any(PurePosixPath(target).is_relative_to(m.target) for m in spec.mounts):
            return spec, ()
        source = state.paths.work(spec.name) / '.pages'
        await self._disk.offload(_fill, source, index)
        return replace(spec, mounts=(*spec.mounts, Mount(str(source), target))), ()


def _fill(directory: Path, index: bytes) -> None:
    remove_tree(directory)  # each attempt begins with the image's files
    directory.mkdir(parents=True)
    replace_file(str(directory / 'index.html'), index, mode=0o644, sync=False)
