"""The files of `fileKeyRef`: lines of `NAME='value'` in an emptyDir. Source: pkg/kubelet/util/env/env_util.go.

A container has written them, so links are resolved inside the volume, and no error quotes their text.

The single quotes are required. The text between them is literal, and may span lines. As in the kubelet, an empty value
counts as missing, and `optional` excuses a missing key but not a missing file.
"""

import errno
import os
import re
from collections.abc import Iterator

from kcore.env import Disk
from kcore.meta.objects import Obj
from knode.localvolumes import operations
from knode.localvolumes.store import run_operations
from knode.node.errors import ContainerConfigError
from knode.pods.environment import EnvFile
from knode.pods.state import PodState
from knode.pods.volumes import held

BYTES_MAX = 1 << 20
"""The size limit of all env files of one container together."""
LINE_BYTES_MAX = 64 * 1024 - 1
"""The longest line that the kubelet reads."""
_AFTER_QUOTE = re.compile(r'[ \t]*(#.*)?')


def parse(data: bytes) -> EnvFile:
    values: dict[str, str] = {}
    try:
        for name, value in _assignments(_lines(data)):
            values.setdefault(name, value)
    except ValueError as e:
        return EnvFile(values, str(e))
    return EnvFile(values)


def _lines(data: bytes) -> Iterator[tuple[int, str]]:
    for number, line in enumerate(data.removesuffix(b'\n').split(b'\n'), 1):
        if len(line) > LINE_BYTES_MAX:
            raise ValueError(f'line {number} is longer than {LINE_BYTES_MAX} bytes')
        yield number, line.removesuffix(b'\r').decode(errors='replace')


def _assignments(lines: Iterator[tuple[int, str]]) -> Iterator[tuple[str, str]]:
    for number, line in lines:
        name, equals, rest = line.lstrip(' \t').partition('=')
        if not (name or equals) or name.startswith('#'):
            continue
        if not equals or not name or name.endswith((' ', '\t')):
            raise ValueError(f"line {number} does not begin with a name and '='")
        if rest.startswith((' ', '\t')):  # as in a shell
            yield name, ''
        elif rest.startswith("'"):
            yield name, _quoted(number, rest[1:], lines)
        else:
            raise ValueError(f'the value in line {number} is not in single quotes')


def _quoted(number: int, line: str, lines: Iterator[tuple[int, str]]) -> str:
    """The text up to the closing quote, which may be in a later line."""
    parts = [line]
    while "'" not in parts[-1]:
        following = next(lines, None)
        if following is None:
            raise ValueError(f'the quote in line {number} is not closed')
        parts.append(following[1])
    value, _, after = '\n'.join(parts).partition("'")
    if not _AFTER_QUOTE.fullmatch(after):
        raise ValueError(f'line {number + len(parts) - 1} has text after the closing quote')
    return value


async def read_files(state: PodState, container: Obj, disk: Disk) -> dict[tuple[str, str], EnvFile]:
    """The files that a container's variables refer to, by volume and path. Raises ContainerConfigError."""
    refs = (ref for entry in container.get('env') or () if (ref := (entry.get('valueFrom') or {}).get('fileKeyRef')))
    files = {}
    bytes_left = BYTES_MAX
    for volume, path in dict.fromkeys((ref['volumeName'], ref['path']) for ref in refs):
        if not any(v['name'] == volume and 'emptyDir' in v for v in state.pod['spec'].get('volumes') or ()):
            raise ContainerConfigError(f'cannot find the volume "{volume}" referenced by FileKeyRef')
        try:
            data = await _read(state, volume, path, bytes_left + 1, disk)
        except OSError as e:
            files[volume, path] = EnvFile({}, (e.strerror or str(e)).lower())
            continue
        bytes_left = bytes_left - len(data)
        if bytes_left < 0:
            raise ContainerConfigError(f"the container's env files exceed {BYTES_MAX >> 20} MiB")
        files[volume, path] = await disk.offload(parse, data)
    return files


async def _read(state: PodState, volume: str, path: str, size: int, disk: Disk) -> bytes:
    directory = state.paths.volumes / volume
    if state.driver.capabilities.simulated:  # it also runs on other systems than Linux
        file = (directory / path).resolve()
        if not file.is_relative_to(directory.resolve()):
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT))
        return disk.read(file)[:size]
    root = os.open(held.reach(state, directory) or directory, os.O_PATH | os.O_CLOEXEC)
    try:
        found = await disk.offload(operations.read_file, root, path, size)
    except PermissionError:  # it belongs to another id of the agent's range
        [found] = await run_operations(('read_file', root, path, size), fds=[root])
    finally:
        os.close(root)
    if 'error' in found:
        raise OSError(0, found['error'].rpartition(': ')[2])
    return bytes.fromhex(found['data'])
