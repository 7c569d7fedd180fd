"""The names of this machine's registries for nodes and pods. `kctl docker network connect` adds one at any time."""

import re
from pathlib import Path

from kcore.env import Disk
from kcore.ip import IPV4

NAME_PATTERN = re.compile(r'[a-zA-Z0-9][a-zA-Z0-9_.-]{0,127}')


def address_of(disk: Disk, folder: Path | None, name: str) -> str:
    """The address in the folder's file of this name; empty if there is none. The name may come from a pod."""
    if folder is None or not NAME_PATTERN.fullmatch(name):
        return ''
    try:
        address = disk.read(folder / name).decode(errors='replace')
    except FileNotFoundError, NotADirectoryError:
        return ''
    return address if IPV4.is_address(address) else ''
