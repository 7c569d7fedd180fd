"""A stand-in that does not see the machine's files.

It runs as an image does, in a root of its own. Its one layer is nearly empty, and the machine's installed programs and
libraries are mounted into it read-only.
"""

import functools
import os
import re
import subprocess
import sys
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

from kcore.env import Disk
from knode.images.catalogue import Image, links_var_run

PYTHON = os.path.realpath(getattr(sys, '_base_executable', sys.executable))
"""The interpreter without the agent's virtual environment."""
WORK = '/work'
_SYSTEM = (
    *(f'{top}/{name}' for top in ('', '/usr') for name in ('bin', 'sbin', 'lib', 'lib64', 'libexec')),
    *(f'/usr/share/{name}' for name in ('ca-certificates', 'perl', 'perl5', 'terminfo', 'zoneinfo')),
    '/etc/alternatives',
    '/etc/ld.so.cache',
    '/etc/pki/ca-trust/extracted',
    '/etc/pki/tls/certs',
    '/etc/ssl/certs',
)
"""The machine's directories that a stand-in sees. Not all of /usr/share, where pods need to create mount points."""
_FILES = {
    'etc/passwd': b'root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/:/bin/false\n',
    'etc/group': b'root:x:0:\nnobody:x:65534:\n',
}
_USERS = {'catalogue://pause': '65535', 'catalogue://nginx-unprivileged': '101'}
"""The users of the stand-ins whose real images do not run as root."""


def visible_machine_paths() -> list[str]:
    """The paths of the machine that a confined stand-in sees."""
    import ctypes.util  # noqa: PLC0415 — it is slow to import, and simulated nodes do not need it

    libraries = (
        f'{prefix}/{name}' for prefix in {sys.base_prefix, Path(PYTHON).parents[1]} for name in ('lib', 'lib64')
    )
    usual = [*filter(os.path.exists, {*_SYSTEM, *libraries, PYTHON, str(Path(__file__).parents[1])})]
    # The Pythons of Homebrew and Nix have their ELF loader and some libraries outside their prefix.
    if not _beyond(usual, (file for file in ctypes.util.dllist() if '-packages/' not in file)):
        return sorted(usual)
    modules = next((path for path in sys.path if path.endswith('/lib-dynload') and os.path.isdir(path)), '')
    return sorted({*usual, *_beyond(usual, _linked_files(PYTHON, modules))})


@functools.cache
def _linked_files(program: str, modules: str) -> tuple[str, ...]:
    """The ELF loader and the shared libraries of a program, and of the extension modules in a directory.

    glibc's loader lists them instead of running the program (ld.so(8)). With another, Python only prints its version.
    """
    # LD_PRELOAD cannot have a path with a space.
    preloaded = ':'.join(f'./{file.name}' for file in sorted(Path(modules).glob('*.so'))) if modules else ''
    variables = {'LD_TRACE_LOADED_OBJECTS': '1', 'LD_PRELOAD': preloaded}
    done = subprocess.run([program, '-V'], cwd=modules or '/', env=variables, capture_output=True, check=False)  # noqa: S603 — our own interpreter
    lines = re.findall(r'^\t(.+) \(0x[0-9a-f]+\)$', os.fsdecode(done.stdout), re.MULTILINE)
    return tuple(path for line in lines for path in line.split(' => '))


def _beyond(mounted: list[str], files: Iterable[str]) -> set[str]:
    """The further paths to mount so that these files are found. A link in a mounted directory may lead out of it."""
    prefixes = tuple(f'{path}/' for path in mounted)
    found = {os.path.realpath(file) if file.startswith(prefixes) else file for file in map(os.path.normpath, files)}
    return {path for path in found if os.path.isabs(path) and not path.startswith(prefixes) and os.path.isfile(path)}


def confine_stand_in(image: Image, layer: Path, disk: Disk) -> Image:
    """Give a stand-in a root of its own. layer: a directory of the pod, filled if incomplete. Raises OSError."""
    has_link = links_var_run(image)
    if has_link:  # a pod may have stand-ins of both kinds
        layer = layer.with_name(f'{layer.name}-linked')
    if not disk.exists(layer / 'etc/group'):
        _fill(layer, disk, has_link=has_link)
    entrypoint, cmd = (
        tuple(PYTHON if a == sys.executable else a for a in argv) for argv in (image.entrypoint, image.cmd)
    )
    return replace(
        image,
        entrypoint=entrypoint,
        cmd=cmd,
        layers=(str(layer),),
        borrowed=tuple(visible_machine_paths()),
        cwd=WORK,
        volumes=(WORK,),
        user=_USERS.get(image.id, ''),
    )


def _fill(layer: Path, disk: Disk, *, has_link: bool) -> None:
    for name in ('etc', 'root', 'usr/local/bin'):
        (layer / name).mkdir(parents=True, exist_ok=True)
    for name in ('tmp', 'var/tmp', WORK.lstrip('/')):
        (layer / name).mkdir(parents=True, exist_ok=True)
        (layer / name).chmod(0o1777)
    if has_link:
        (layer / 'run').mkdir(exist_ok=True)
        (layer / 'var/run').unlink(missing_ok=True)
        (layer / 'var/run').symlink_to('/run')
    for link in {'/usr/local/bin/python', '/usr/local/bin/python3'} - {PYTHON}:
        (layer / link[1:]).unlink(missing_ok=True)
        (layer / link[1:]).symlink_to(PYTHON)
    for name, content in _FILES.items():
        disk.replace(layer / name, content, sync=False)
        (layer / name).chmod(0o644)
