"""The files that the kernel lets a confined container open: its layers and its mounts.

The tracer's own checks can be raced, because the kernel opens a path a moment after the tracer has resolved it. These
rules hold whatever the path has become. They allow only what a thread does itself. The tracer creates, renames and
removes names for it, and `files.handing` opens what the rules cannot foresee.
"""

import os
from collections.abc import Iterable, Iterator
from stat import S_IFDIR, S_IFREG, S_ISDIR

from knode.node.linux import landlock
from knode.runtime.tracer.files import devices
from knode.runtime.tracer.files.procfs import Proc
from knode.runtime.tracer.filesystem import pinned
from knode.runtime.tracer.filesystem.anchors import Source
from knode.runtime.tracer.filesystem.nodes import Node
from knode.runtime.tracer.filesystem.overlay import Overlay
from knode.runtime.tracer.held import Held
from knode.runtime.tracer.threads import Container

_READ = landlock.READ_FILE | landlock.READ_DIR | landlock.RESOLVE_UNIX
_WRITE = _READ | landlock.WRITE_FILE | landlock.TRUNCATE | landlock.MAKE_REG | landlock.MAKE_SOCK


def hold_files(container: Container) -> None:
    """Note what a new container may open, for its first process and for each exec. Raises OSError."""
    wanted: dict[bytes, int] = {}
    for path, rights in _rights(container):
        wanted[path] = wanted.get(path, 0) | rights
    container.grants = [_grant(pinned.hold(path), rights) for path, rights in wanted.items()]


def add_rules(ruleset: int, container: Container, visible: Iterable[Container]) -> None:
    """Fill the ruleset of a process that enters a container. Raises OSError.

    visible:  the containers whose processes it sees, and whose sockets it so reaches through /proc/PID/root.
    """
    for held, rights in container.grants:
        landlock.allow(ruleset, held.fd, rights)
    for other in visible:
        for held, rights in other.grants:
            landlock.allow(ruleset, held.fd, rights & landlock.RESOLVE_UNIX)


def _grant(held: Held, rights: int) -> tuple[Held, int]:
    return held, rights if S_ISDIR(os.fstat(held.fd).st_mode) else rights & landlock.OF_FILES


def _rights(container: Container) -> Iterator[tuple[bytes, int]]:
    yield container.pod.launcher, landlock.READ_FILE | landlock.EXECUTE
    yield container.directory, _WRITE
    yield b'/proc', landlock.READ_FILE | landlock.READ_DIR
    for mount in container.view.mounts:
        tree = mount.tree
        if isinstance(tree, Overlay):
            yield tree.root.host, _WRITE
            yield from ((layer, _READ) for layer in tree.root.layers)
        elif not isinstance(tree, Proc):
            yield _source(mount), _of_mount(mount)


def _source(mount: Node) -> bytes:
    if isinstance(mount.anchor, Source):
        return mount.anchor.link
    return os.path.dirname(mount.host) if mount.kind == S_IFREG else mount.host  # the node replaces such a file


def _of_mount(mount: Node) -> int:
    if mount.kind in devices.KINDS:
        return _WRITE if devices.is_allowed(mount) else 0
    if mount.kind == S_IFDIR and mount.tree.is_for_listing:
        return landlock.READ_DIR
    return _READ if mount.tree.read_only and not mount.tree.has_devices else _WRITE
