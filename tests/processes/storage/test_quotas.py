"""Project quotas and reflinks on real file systems. User-mode Linux provides a kernel that has them, without root."""

import os
import subprocess
import sys

import pytest

from tests.support import uml
from tests.support.paths import ROOT

MKFS = (('mkfs.xfs', '-qf'), ('mkfs.ext4', '-qF', '-b4096', '-I256', '-Oquota,project'))
INIT = f"""#!/bin/sh
export PATH=/usr/bin:/usr/sbin
mount -t proc proc /proc
for part in tree v2; do busybox insmod /usr/lib/uml/modules/*/kernel/fs/quota/quota_$part.ko; done
cd '{ROOT}'
check() {{ '{sys.executable}' -B -m tests.support.storage.quota_check "$1"; }}
for disk in a b; do mount -o prjquota /dev/ubd$disk /mnt && check /mnt; done
busybox poweroff -f
"""


@pytest.mark.needs('uml', 'busybox')
def test_xfs_and_ext4_enforce_the_size_of_volumes_and_clones(tmp_path):
    for n, mkfs in enumerate(MKFS):
        disk = tmp_path / str(n)
        disk.touch()
        os.truncate(disk, 320 << 20)
        subprocess.run([*mkfs, disk], check=True)
    printed = subprocess.run(
        uml.prepare(tmp_path, INIT, 'mem=256M', 'ubd0=./0', 'ubd1=./1'),
        cwd=tmp_path,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
        start_new_session=True,
    ).stdout
    assert printed.count('quotas work') == 2, printed
    assert printed.count('0 MiB; reflinks: True') == printed.count('8 MiB; reflinks: False') == 1, printed
