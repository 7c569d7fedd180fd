"""The commands with which an administrator gives containers more of a machine. Each outlasts a reboot.

Source: sysctl.d(5), apparmor.d(5), docker-run(1).
"""

from __future__ import annotations

import os
import shlex
import sys
from collections.abc import Mapping
from pathlib import Path

from kcore.env import Disk

SYSCTL_FILE = '/etc/sysctl.d/99-kubeling.conf'
PROFILE_FILE = '/etc/apparmor.d/kubeling'
APPARMOR = 'kernel.apparmor_restrict_unprivileged_userns'
SWITCHES: Mapping[str, tuple[str, str]] = {
    'user.max_user_namespaces': ('0', '15000'),
    'kernel.unprivileged_userns_clone': ('0', '1'),
    APPARMOR: ('1', '0'),
}
"""The sysctls that deny namespaces to ordinary users, each with the value that denies and one that allows."""
DOCKER_RUN = 'docker run ' + ' '.join(f'--security-opt {o}=unconfined' for o in ('seccomp', 'apparmor', 'systempaths'))


def setting(disk: Disk, name: str) -> str:
    """The value of a sysctl; empty if the kernel has no such setting."""
    try:
        return disk.read(Path('/proc/sys') / name.replace('.', '/')).decode().strip()
    except OSError:
        return ''


def sysctl(values: Mapping[str, str]) -> str:
    """Set sysctls now and at each boot: `sysctl -w` prints its settings in the syntax of sysctl.d."""
    return f'{shlex.join(["sysctl", "-w", *(f"{name}={value}" for name, value in values.items())])} >> {SYSCTL_FILE}'


def in_docker(disk: Disk) -> bool:
    """Docker's marker alone proves nothing: a machine that was made from an image has it too."""
    return disk.exists(Path('/.dockerenv')) and b' /etc/hostname ' in disk.read(Path('/proc/self/mountinfo'))


def namespaces(disk: Disk) -> str:
    """Lift everything that is known to deny this user a user namespace; empty if nothing is known."""
    wanted = {name: allows for name, (denies, allows) in SWITCHES.items() if setting(disk, name) == denies}
    if in_docker(disk):
        return f'(on the host) {sysctl(wanted) + " && " if wanted else ""}{DOCKER_RUN} …'
    profile = [_profile()] if wanted.pop(APPARMOR, None) else []
    return ' && '.join([sysctl(wanted), *profile] if wanted else profile)


def _profile() -> str:
    """Allow user namespaces to this Python alone. AppArmor knows a program by its path without links."""
    program = os.path.realpath(sys.executable)
    text = f'abi <abi/4.0>, profile kubeling "{program}" flags=(unconfined) {{ userns, }}'
    return f'echo {shlex.quote(text)} > {PROFILE_FILE} && apparmor_parser -r {PROFILE_FILE}'
