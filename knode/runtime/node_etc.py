"""The files that a private node has in /etc besides those that it shows of the machine.

Pods can put links there, and these functions run outside the node's root directory. So they follow none.
"""

import contextlib
import os
import stat
from collections.abc import Mapping
from pathlib import Path

from knode.node.linux import host

FILE_MODE = 0o644
DIRECTORY_MODE = 0o755
FORMER_MODE = 0o600
"""The mode that the files had up to 0.9.0."""


def contents(name: str, machine_id: str, name_server: str) -> dict[str, str]:
    """The text of each file, by its name."""
    return {
        'fstab': '',
        'group': 'root:x:0:\nnogroup:x:65534:\n',
        'hostname': f'{name}\n',
        'hosts': f'127.0.0.1\tlocalhost {name}\n::1\tlocalhost ip6-localhost ip6-loopback\n',
        'machine-id': f'{machine_id}\n',
        'nsswitch.conf': 'passwd: files\ngroup: files\nhosts: files dns\n',
        'passwd': 'root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/nonexistent:/usr/sbin/nologin\n',
        'resolv.conf': f'nameserver {name_server}\n' if name_server else '',
    }


def write(root: Path, files: Mapping[str, str]) -> None:
    """Create the files that the node lacks, and let all users read those of an earlier release. Raises OSError."""
    is_new = not os.path.lexists(root / 'etc')
    if is_new:
        os.mkdir(root / 'etc')
    etc = os.open(root / 'etc', os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        if is_new:  # whatever the agent's umask is
            os.chmod(root, DIRECTORY_MODE)
            os.fchmod(etc, DIRECTORY_MODE)
        for name, text in files.items():
            try:
                _open_to_all(etc, name)
            except FileNotFoundError:
                _create(etc, name, text)
    finally:
        os.close(etc)


def _open_to_all(etc: int, name: str) -> None:
    fd = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=etc)
    try:
        if os.fstat(fd).st_mode == stat.S_IFREG | FORMER_MODE:
            os.chmod(f'/proc/self/fd/{fd}', FILE_MODE)
    finally:
        os.close(fd)


def _create(etc: int, name: str, text: str) -> None:
    draft = f'.{name}.tmp'
    with contextlib.suppress(FileNotFoundError):
        os.unlink(draft, dir_fd=etc)
    fd = os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, dir_fd=etc)
    try:
        os.fchmod(fd, FILE_MODE)
        host.write_all(fd, text.encode())
    finally:
        os.close(fd)
    os.rename(draft, name, src_dir_fd=etc, dst_dir_fd=etc)
