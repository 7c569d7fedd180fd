"""The checksum of an unpacked layer: names, types, modes, owners, attributes and contents, but no times."""

import os
import stat
import zlib

from knode.images.layers.roots import attribute_names

CHUNK_BYTES = 1 << 20
OWN_ATTRIBUTES = ('user.', 'security.capability')
"""The extended attributes that the checksum covers. Others, such as SELinux labels, belong to the machine."""


def checksum(root: str) -> int:
    """The checksum of a tree. An unreadable file counts with its error, so it differs from a readable one."""
    total = 0
    waiting = [root]
    while waiting:
        path = waiting.pop()
        total = zlib.crc32(os.fsencode(path) + b'\0', total)
        try:
            found = os.lstat(path)
            names = [name for name in attribute_names(path) if name.startswith(OWN_ATTRIBUTES)]
            facts = [found.st_mode, found.st_uid, found.st_gid]
            attributes = [os.fsencode(n) + b'=' + os.getxattr(path, n, follow_symlinks=False) for n in names]
            total = zlib.crc32(b'\0'.join((repr(facts).encode(), *attributes)), total)
            if stat.S_ISDIR(found.st_mode):
                waiting += (f'{path}/{name}' for name in sorted(os.listdir(path), key=os.fsencode))
            elif stat.S_ISLNK(found.st_mode):
                total = zlib.crc32(os.fsencode(os.readlink(path)), total)
            elif stat.S_ISREG(found.st_mode):
                total = _content(path, total)
        except OSError as e:
            total = zlib.crc32(b'error %d' % (e.errno or 0), total)
    return total


def _content(path: str, total: int) -> int:
    with open(path, 'rb', buffering=0) as file:
        while data := file.read(CHUNK_BYTES):
            total = zlib.crc32(data, total)
    return total
