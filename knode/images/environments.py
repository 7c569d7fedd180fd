"""`venv:/path/requirements.txt` images: virtual environments that are built on first use.

<shared>/<name>               the environment, built once for all nodes that share this directory
<shared>/<name>/nodes/<id>    one file for each node that has the image; the last node removes the environment
<root>/<name>                 a node's symbolic link to it; older data have the environment itself here
"""

import asyncio
import hashlib
import importlib.util
import os
import shutil
import sys
from pathlib import Path

import structlog

from kcore import presence
from kcore.env import Env
from knode.images.catalogue import RUN_PY, Image, existing_path, host_environment
from knode.images.children import run
from knode.images.layers.lock import held
from knode.node.errors import ImageError, InvalidImageName, os_text
from knode.runtime.disk import disk_usage

log = structlog.get_logger('knode.images')

VENV_SCHEME = 'venv:'
ID_PREFIX = 'venv://'
BUILD_TIMEOUT_S = 600.0
READY = 'ready'
"""The file that marks a complete environment, and holds its size in bytes."""
NODES = 'nodes'
ENTRY_PY = str(Path(__file__).with_name('venv_entry.py'))
Capabilities = tuple[int, ...] | None
"""The Linux capabilities with which an environment is built; None for all that the agent has."""


class Environments:
    """The `venv:` images of one node."""

    def __init__(self, env: Env, root: Path, shared: Path) -> None:
        self._env = env
        self._root = root
        self._shared = shared
        self._node = _short_hash(os.fsencode(root))
        self._broken: set[str] = set()
        """Environments whose removal failed part-way."""

    def find(self, reference: str) -> Image | None:
        """The image of a built environment; None if it has to be built first.

        Raises InvalidImageName and ImageError.
        """
        name = self._name(_requirements(reference))
        if not self._env.disk.exists(self._root / name / READY):
            return None
        home = (self._root / name).resolve()
        variables = {'VIRTUAL_ENV': str(home), 'PATH': f'{home / "bin"}:{host_environment()["PATH"]}'}
        entrypoint = (str(home / 'bin' / 'python'), '-I', '-S', ENTRY_PY)
        return Image(reference, f'{ID_PREFIX}{name}', entrypoint, env=variables, size_bytes=self._size(name))

    def built(self) -> dict[str, int]:
        """The size in bytes of each built environment, by name."""
        disk = self._env.disk
        ready = [name for name in disk.listdir(self._root) if disk.exists(self._root / name / READY)]
        return dict.fromkeys(self._broken, 0) | {name: self._size(name) for name in ready}

    async def build(self, reference: str, capabilities: Capabilities = None) -> Image:
        """Build the environment, or wait for the node that is building it. Raises ImageError."""
        requirements = _requirements(reference)
        name = self._name(requirements)
        disk = self._env.disk
        home = self._shared / name
        link = self._root / name
        try:
            disk.mkdir(self._root)
            disk.mkdir(self._shared)
            async with held(self._shared / 'lock', name) as lock:
                if not disk.exists(link / READY):
                    if not disk.exists(home / READY):
                        await self._build(requirements, home, lock, capabilities)
                    disk.mkdir(home / NODES)
                    disk.replace(home / NODES / self._node, b'')
                    await disk.offload(_remove, link)
                    link.symlink_to(home)
                    self._broken.discard(name)
        except OSError as e:
            raise ImageError(os_text(e)) from e
        image = self.find(reference)
        if image is None:
            raise ImageError(f'{requirements} changed during the build')
        return image

    async def remove(self, name: str) -> int:
        """Remove an environment that no container of this node uses. Returns the bytes freed. Raises OSError."""
        disk = self._env.disk
        home = self._shared / name
        link = self._root / name
        self._broken.add(name)
        # This goes first, before another container can find the environment.
        (link if presence.is_symlink(link) else link / READY).unlink(missing_ok=True)
        freed = await disk.offload(_remove, link) if disk.exists(link) else 0
        if disk.exists(home):
            async with held(self._shared / 'lock', name):
                if not presence.is_symlink(link):  # else a pod has asked for it again
                    disk.remove(home / NODES / self._node)
                if not disk.listdir(home / NODES):
                    freed += await disk.offload(_remove, home)
        self._broken.discard(name)
        return freed

    async def _build(self, requirements: Path, home: Path, lock: int, capabilities: Capabilities) -> None:
        """Run the build. pip inherits the lock, so after the agent is killed the next build waits for that pip."""
        disk = self._env.disk
        log.info('building environment', requirements=str(requirements), directory=home.name)
        await disk.offload(_remove, home)
        kept = 'all' if capabilities is None else ','.join(map(str, capabilities))
        bounded = (sys.executable, RUN_PY, 'knode.images.bounded:main', kept)
        try:
            for argv in _commands(requirements, home):
                async with asyncio.timeout(BUILD_TIMEOUT_S):
                    done = await run(self._env, [*bounded, *argv], pass_fds=[lock])
                if done.code:
                    raise ImageError(f'{argv[2]}: {done.failure}')
            size, _ = await disk.offload(disk_usage, home)
            disk.replace(home / READY, str(size).encode())
        except TimeoutError:
            raise ImageError(f'not built within {BUILD_TIMEOUT_S:g} s') from None
        finally:
            if not disk.exists(home / READY):
                await disk.offload(_remove, home)

    def _name(self, requirements: Path) -> str:
        """The environment's name. It depends on the path too, because requirements can refer to files beside them."""
        try:
            content = self._env.disk.read(requirements)
        except OSError as e:
            raise ImageError(os_text(e)) from e
        return _short_hash(b'\0'.join((sys.version.encode(), os.fsencode(requirements), content)))

    def _size(self, name: str) -> int:
        return int(self._env.disk.read(self._root / name / READY) or 0)


def _requirements(reference: str) -> Path:
    if not os.path.isabs(reference.removeprefix(VENV_SCHEME)):
        text = 'venv: needs the absolute path of a requirements file'
        raise InvalidImageName(f'Failed to apply default image tag "{reference}": {text}')
    return Path(existing_path(reference))


def _commands(requirements: Path, home: Path) -> list[list[str]]:
    """The commands that build an environment. They use the agent's pip if it has one, which saves seconds."""
    python = str(home / 'bin' / 'python')
    install = ['install', '--no-input', '--disable-pip-version-check', '--requirement', str(requirements)]
    if importlib.util.find_spec('pip') is None:
        return [[sys.executable, '-Pm', 'venv', str(home)], [python, '-Pm', 'pip', *install]]
    return [
        [sys.executable, '-Pm', 'venv', '--without-pip', str(home)],
        [sys.executable, '-Pm', 'pip', '--python', python, *install],
    ]


def _short_hash(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:16]


def _remove(home: Path) -> int:
    """Remove an environment or a link to one. Blocks. Returns the bytes freed."""
    if presence.is_symlink(home) or not presence.exists(home):
        home.unlink(missing_ok=True)
        return 0
    (home / READY).unlink(missing_ok=True)
    size, _ = disk_usage(home)
    shutil.rmtree(home)
    home.with_name(f'{home.name}.log').unlink(missing_ok=True)  # older data have one
    return size
