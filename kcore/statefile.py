"""State files with a checksum: one JSON object, replaced atomically and verified when it is read.

The checksum is the object's first member and covers every byte after it. So the file stays JSON, which people
can read. An object without that member is read as it is.
"""

from __future__ import annotations

import json
import sys
import zlib
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:  # the shim uses this module, and starts without asyncio
    from pathlib import Path

    from kcore.env import Disk

_MARK = b'{"checksum-crc32":"'
_HEAD_BYTES = len(_MARK) + len(b'01234567"')
_MARK_DAMAGE_MAX = 4
"""How many bytes of the leading mark may differ for a file to count as damaged, rather than as of the old format."""


class Damaged(ValueError):
    """Stored bytes are not those that were written. The caller adds the command that repairs the file."""


def add_checksum(data: bytes) -> bytes:
    """The text of a JSON object, with its checksum."""
    if not data.startswith(b'{'):
        raise ValueError('only a JSON object can have a checksum')
    members = data[1:]
    rest = members if members.lstrip().startswith(b'}') else b',' + members
    return _head(rest) + rest


def verify_checksum(data: bytes) -> dict[str, Any]:
    """The object that `add_checksum` was given, or an older one without a checksum. Raises Damaged."""
    if sum(a == b for a, b in zip(data, _MARK, strict=False)) >= len(_MARK) - _MARK_DAMAGE_MAX:
        rest = data[_HEAD_BYTES:]
        if data[:_HEAD_BYTES] != _head(rest):
            raise Damaged('its checksum does not match')
        data = b'{' + rest.removeprefix(b',')
    try:
        state = json.loads(data)
    except ValueError:
        state = None
    if not isinstance(state, dict):
        raise Damaged('it is not a whole JSON object')
    return state


def write_state(disk: Disk, path: Path, state: Mapping[str, Any], *, sync: bool = True) -> None:
    """Replace the file, as `Disk.replace` does. Raises OSError."""
    disk.replace(path, add_checksum(json.dumps(state, separators=(',', ':')).encode()), sync=sync)


def read_state(disk: Disk, path: Path) -> dict[str, Any]:
    """Read and verify a state file. Raises FileNotFoundError, and Damaged with a message that names the file."""
    try:
        return verify_checksum(disk.read(path, sys.maxsize))  # it grows with what a component keeps
    except Damaged as e:
        raise Damaged(f'{path} is damaged: {e}') from None


def _head(rest: bytes) -> bytes:
    return b'%s%08x"' % (_MARK, zlib.crc32(rest))
