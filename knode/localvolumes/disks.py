"""Formats, mounts and expands the file system on the block device of a `local` volume, with the machine's programs.

Each function is for a child process of root; see `mounting`. All mounts of one device share one file system.
Source: k8s.io/mount-utils, mount_linux.go and resizefs_linux.go.

Irreversible: a device is formatted only for a pod that writes, and if blkid finds no signature, before and after 8 MiB
of each end were read. `fsck -a` runs only for such a pod, and if the kernel says that the device is not mounted. A
device is mounted for writing only if a volume of the claim in the pod lacks `readOnly`, or if it is so mounted already.
"""

import contextlib
import errno
import os
from dataclasses import dataclass

from kcore import filelocks
from knode.localvolumes import trees
from knode.localvolumes.mounting import find, mount_privately, move_to_pod, output_of, run
from knode.node.errors import VolumeError

FORMAT_FLAGS = {'ext3': ('-F', '-m0'), 'ext4': ('-F', '-m0'), 'xfs': ('-f',)}
BLKID_FOUND_NOTHING = 2
PROBED_BYTES = 8 << 20
"""How much of each end of a device must be readable before it is formatted.
blkid 2.38 reads within the first 4.1 MiB and the last 1.6 MiB."""
FSCK_UNCORRECTED = 4
ANY_CODE = range(256)


@dataclass(frozen=True, slots=True)
class Disk:
    """A block device, and how its file system is mounted."""

    device: str
    """The device's path on the machine."""
    fs_type: str
    options: tuple[str, ...]
    read_only: bool
    """Whether the pod only reads the volume, which is then mounted `ro`, and neither formatted nor repaired."""


def prepare(disk: Disk, directory: str, group: int | None, *, always: bool) -> None:
    """Format an empty device or repair a used one, try its mount on `directory`, and apply `fsGroup`.

    always:  whether the group is also applied if the root directory has it. Raises VolumeError, OSError.
    """
    with _locked(disk):
        is_mounted = _is_mounted(disk)
        if _is_empty(disk):
            _format(disk)
        elif not (is_mounted or disk.read_only or 'ro' in disk.options):
            _repair(disk)
        _mount_privately(disk, directory)
        if group is not None and not disk.read_only:
            trees.give_to_group(f'{directory}/.', group, always=always and not is_mounted)


def mount(disk: Disk, directory: str, namespace: int) -> None:
    """Mount a prepared device on `directory` in the mount namespace of a pod. Raises VolumeError, OSError."""
    with _locked(disk):
        _mount_privately(disk, directory)
    move_to_pod(directory, namespace)


def expand(disk: Disk, directory: str) -> None:
    """Let the file system fill its device. It is mounted on `directory` meanwhile. Raises VolumeError, OSError."""
    commands = {
        **dict.fromkeys(('ext3', 'ext4'), ('resize2fs', disk.device)),
        'xfs': ('xfs_growfs', '-d', directory),
        'btrfs': ('btrfs', 'filesystem', 'resize', 'max', directory),
    }
    if disk.fs_type not in commands:
        raise VolumeError(f'resize of format {disk.fs_type} is not supported for device {disk.device}')
    with _locked(disk):
        _mount_privately(disk, directory)
        run(*commands[disk.fs_type])


def _locked(disk: Disk) -> contextlib.AbstractContextManager[int]:
    """Keep other pods and udev from a device while its file system is half made."""
    return filelocks.locked(disk.device, os.O_RDONLY)


def _is_mounted(disk: Disk) -> bool:
    """Whether a device is mounted in any namespace, in which case it cannot be opened exclusively."""
    try:
        os.close(os.open(disk.device, os.O_RDONLY | os.O_EXCL))
    except OSError as e:
        if e.errno != errno.EBUSY:
            raise
        return True
    return False


def _is_empty(disk: Disk) -> bool:
    """Whether a device is proven to have no signature. Raises VolumeError if it cannot be read where one may lie.

    blkid reports a read error as if it had found nothing. So its word counts only after those parts were read here.
    It then gets them from the page cache, which the kernel keeps while the device is open.
    """
    with trees.opened(disk.device) as fd:
        if _has_signature(disk):
            return False
        _read_both_ends(disk, fd)
        return not _has_signature(disk)


def _has_signature(disk: Disk) -> bool:
    """Whether blkid finds a file system, a partition table, RAID or the like.

    The output decides, because blkid succeeds for every partition, also for an empty one.
    """
    tags = *('-s', 'TYPE'), *('-s', 'PTTYPE')
    return bool(output_of(run('blkid', '-p', *tags, *('-o', 'value'), disk.device, accepted=(0, BLKID_FOUND_NOTHING))))


def _read_both_ends(disk: Disk, fd: int) -> None:
    """Read the parts of a device that blkid probes. Raises VolumeError."""
    size = os.lseek(fd, 0, os.SEEK_END)
    if not size:
        raise VolumeError(f'device {disk.device} has the size 0')
    count = min(size, PROBED_BYTES)
    refusal = f'device {disk.device} is not formatted, because it cannot be read and may have data'
    for offset in (0, size - count):
        try:
            data = os.pread(fd, count, offset)
        except OSError as e:
            raise VolumeError(f'{refusal}: {e.strerror}') from e
        if len(data) < count:  # a read ends without an error before a bad block
            raise VolumeError(f'{refusal}: the read ends at byte {offset + len(data)}')


def _format(disk: Disk) -> None:
    if disk.read_only or 'ro' in disk.options:
        raise VolumeError(f'cannot mount unformatted disk {disk.device} as we are manipulating it in read-only mode')
    run(f'mkfs.{disk.fs_type}', *FORMAT_FLAGS.get(disk.fs_type, ()), disk.device)


def _repair(disk: Disk) -> None:
    """Run fsck if the machine has it. As in the kubelet, only errors that it has found and left stop the mount."""
    if find('fsck'):
        done = run('fsck', '-a', disk.device, accepted=ANY_CODE)
        if done.returncode == FSCK_UNCORRECTED:
            problem = f"'fsck' found errors on device {disk.device} but could not correct them"
            raise VolumeError(f'{problem}: {output_of(done)}')


def _mount_privately(disk: Disk, directory: str) -> None:
    """Mount a device. The kernel refuses to have one file system both read-only and writable."""
    options = 'defaults', *disk.options
    try:
        mount_privately(disk.device, directory, disk.fs_type, (*options, 'ro') if disk.read_only else options)
    except VolumeError as e:
        if not _is_mounted(disk):
            raise
        if not disk.read_only:
            raise VolumeError(f'device {disk.device} is in use, perhaps by a pod that has it read-only: {e}') from e
        # A writer has the file system. The containers of this pod still get read-only mounts of it.
        mount_privately(disk.device, directory, disk.fs_type, options)
