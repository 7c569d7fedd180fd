"""Boot this machine's files in User-mode Linux with systemd and cgroup v2, and run its checks there.

The guest writes only to a temporary disk, and has no network. Arguments go to pytest.
"""

import os
import re
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.support import needs, uml
from tests.support.paths import ROOT

CHECKS = [str(Path(__file__).with_name(name)) for name in ('checks.py', 'nfs.py')]
SESSIONS = needs.debian('libpam-systemd dbus-user-session', '/usr/lib/systemd/user/dbus.socket')
NFS = needs.debian('nfs-kernel-server kmod', '/usr/sbin/exportfs', '/usr/sbin/modprobe')
MASKED = (
    'systemd-tmpfiles-setup.service systemd-tmpfiles-clean.timer systemd-remount-fs.service ldconfig.service '
    'systemd-modules-load.service systemd-firstboot.service systemd-random-seed.service systemd-binfmt.service'
)
INIT = """#!/bin/sh -e
export PATH=/usr/bin:/usr/sbin
mount -t proc proc /proc
busybox insmod /usr/lib/uml/modules/*/kernel/fs/overlayfs/overlay.ko
mount /dev/ubda /mnt
cd /mnt
mkdir upper work root tmp
mount -t overlay -o lowerdir=/,upperdir=upper,workdir=work overlay root
chmod 1777 tmp
mount --bind tmp root/var/tmp
cd root
pivot_root . mnt
mount -t proc proc /proc
mount -t devtmpfs dev /dev
umount -l /mnt
chmod o+x {folders}
useradd --create-home tester
rm -rf /etc/fstab /etc/systemd/system /etc/systemd/user /.dockerenv
mkdir /etc/systemd/system /etc/systemd/user
cd /etc/systemd/system
for unit in {masked}; do ln -s /dev/null $unit; done
printf '[Login]\\nUserStopDelaySec=0\\n' >/etc/systemd/logind.conf
cat >checks.service <<'END'
[Unit]
Wants=dbus.service systemd-logind.service
After=dbus.service systemd-logind.service
[Service]
WorkingDirectory={root}
Environment=TMPDIR=/var/tmp HOME=/root
ExecStart={command}
ExecStopPost=sh -c 'echo "guest status $EXIT_STATUS"; busybox poweroff -fn'
StandardOutput=tty
END
exec /lib/systemd/systemd --unit=checks.service --show-status=no
"""


def main(arguments: list[str]) -> int:
    if os.geteuid() != 0:
        sys.exit("run this as root: the guest's root reads this machine's files as this process")
    for need in (needs.NEEDS['uml'], needs.NEEDS['busybox'], SESSIONS, NFS):
        if not need.probe():
            sys.exit(f'needs packages: {need.remedy}')
    files = [] if any(Path(word).is_file() for word in arguments) else CHECKS
    command = [
        sys.executable,
        *('-m', 'pytest'),
        '--timeout=900',
        *('-o', 'faulthandler_timeout=0'),
        '-vv',
        '--color=no',
    ]
    folders = {str(folder) for path in (ROOT / 'x', Path(sys.executable).resolve()) for folder in path.parents}
    with tempfile.TemporaryDirectory() as directory:
        disk = Path(directory, 'disk')
        disk.touch()
        os.truncate(disk, 4 << 30)
        subprocess.run([needs.which('mkfs.ext4') or 'mkfs.ext4', '-qF', '-O^has_journal', disk], check=True)
        init = INIT.format(
            root=ROOT, folders=shlex.join(folders), masked=MASKED, command=shlex.join(command + files + arguments)
        )
        os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})  # its kernel and its processes only ever take turns
        status = 1
        with subprocess.Popen(
            uml.prepare(Path(directory), init, 'mem=2G', 'ubd0=./disk'),
            cwd=directory,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors='replace',
            process_group=0,
        ) as guest:
            try:
                for line in guest.stdout or ():
                    print(line, end='', flush=True)
                    found = re.search(r'guest status (\d+)', line)
                    if found:
                        status = int(found[1])
            finally:
                guest.terminate()
        return status


if __name__ == '__main__':
    sys.exit(main(sys.argv[1:]))
