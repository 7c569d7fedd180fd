"""A data directory: who owns it, whether it has held data, and the note of why its member stopped.

Two members that wrote one log would destroy acknowledged writes.
"""

import contextlib
import os
import re
import zlib
from collections.abc import Iterator
from pathlib import Path

import structlog

from kcore import filelocks
from kcore.env import Disk, is_full
from kstore import migrations
from kstore.errors import Refused

log = structlog.get_logger('kstore.datadir')

OWNER = 'member'
"""The name of the file that records which member owns the data directory."""
NO_OWNER = 0
"""The owner recorded in a restored directory until its first start."""
DAMAGE = 'damaged'
IDENTITY_FILE = 'identity.json'
"""File of a member that is started with etcd's flags: see `kstore.standalone.identity`."""
PEER_HISTORIES = 'peers.json'
"""File of what a member knows of its peers' past: see `kstore.member.histories`."""
VERSION = 3

_OWNER = re.compile(rb'((\d+) in format (\d+),.*) \[([0-9a-f]{8})\]\n')
_ETCD_FILE = re.compile(r'[0-9a-f]{16}-[0-9a-f]{16}\.(wal|snap)|db')


def check_not_etcd(data_dir: Path, disk: Disk) -> None:
    """Raise Refused for etcd's data directory and for the folders in it. Call it before anything is written there."""
    for folder in ('member/snap', 'member/wal', 'snap', 'wal', '.'):
        with contextlib.suppress(NotADirectoryError):  # our `member` is a file
            if any(map(_ETCD_FILE.fullmatch, disk.listdir(data_dir / folder))):
                raise Refused(
                    f'{data_dir} holds the data of etcd, and is left as it is. To move them, run `etcdctl snapshot '
                    'save FILE` against etcd, and then `kstore snapshot restore FILE --data-dir NEW`'
                )


@contextlib.contextmanager
def lock_directory(data_dir: Path) -> Iterator[None]:
    """Lock an existing data directory against other processes, until the block or this process ends.

    Raises Refused, OSError.
    """
    fd = os.open(data_dir / 'lock', os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        try:
            filelocks.lock(fd, wait=False)
        except BlockingIOError:
            holder = os.read(fd, 20).decode('ascii', 'replace').strip() or 'unknown'
            raise Refused(f'{data_dir} is in use: a member runs there, process {holder}') from None
        os.ftruncate(fd, 0)
        with contextlib.suppress(OSError):  # the disk may be full, and the pid only improves an error message
            os.pwrite(fd, b'%d\n' % os.getpid(), 0)
        yield
    finally:
        os.close(fd)


def check_owner(data_dir: Path, disk: Disk, member: int) -> None:
    """Raise Refused for another member's directory: two members with one past could vote twice in a term.

    A damaged file counts as a missing one, because it holds nothing that `claim_directory` cannot write again.
    """
    path = data_dir / OWNER
    text = disk.read(path) if disk.exists(path) else b''
    owner = migrations.owner_of_version_1(text)
    found = _OWNER.fullmatch(text)
    if found and zlib.crc32(found[1]) == int(found[4], 16):
        owner = int(found[2])
        if int(found[3]) > VERSION:
            raise Refused(f'a newer release wrote {data_dir}: it has format {int(found[3])}, this one reads {VERSION}')
    elif text and owner is None:
        log.warning('damaged file is written again', file=str(path))
    if owner not in (None, NO_OWNER, member):
        raise Refused(
            f'{data_dir} holds the data of member {owner}, not of {member}: '
            'was it copied? Give each member its own; a new one begins with an empty directory'
        )


def claim_directory(data_dir: Path, disk: Disk, member: int) -> None:
    """Record `member` as the directory's owner. A program that cannot read the text quotes it. Raises OSError."""
    text = b'%d in format %d, which only releases after 0.2.0 can read' % (member, VERSION)
    _write(data_dir / OWNER, disk, b'%s [%08x]\n' % (text, zlib.crc32(text)))


def damage_note(data_dir: Path, disk: Disk) -> str:
    """The note of what the member found damaged, with the remedy; empty if it has served since."""
    try:
        return disk.read(data_dir / DAMAGE).decode(errors='replace').strip()
    except FileNotFoundError:
        return ''


def note_damage(data_dir: Path, disk: Disk, text: str) -> None:
    with contextlib.suppress(OSError):  # the disk may be what failed, and the log has the text too
        _write(data_dir / DAMAGE, disk, f'{text}\n'.encode(errors='replace'))


def _write(path: Path, disk: Disk, data: bytes) -> None:
    if not disk.exists(path) or disk.read(path) != data:
        try:
            disk.replace(path, data)
        except OSError as e:
            if not is_full(e):
                raise  # a member must start on a full disk: it is written down the next time
