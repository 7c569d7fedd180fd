"""A folder that a team shares: it gives new files its group and a default ACL."""

import os
import struct
from pathlib import Path

TEAM = 4300
_NO_ID = 0xFFFFFFFF
_ENTRIES = ((0x01, 7, _NO_ID), (0x04, 7, _NO_ID), (0x08, 7, TEAM), (0x10, 7, _NO_ID), (0x20, 0, _NO_ID))
"""The default ACL `u::rwx,g::rwx,g:TEAM:rwx,m::rwx,o::---`, as tag, rights and id."""


def share_with_team(folder: Path) -> Path:
    """Do what `chgrp`, `chmod 2775` and `setfacl -d` do. It needs root."""
    os.chown(folder, -1, TEAM)
    folder.chmod(0o2775)
    acl = struct.pack('<I', 2) + b''.join(struct.pack('<HHI', *entry) for entry in _ENTRIES)
    os.setxattr(folder, 'system.posix_acl_default', acl)
    return folder
