"""The commands with which an administrator gives containers more of a machine. Each outlasts a reboot.

A remedy is one command, so that it also works after `sudo`, which would not reach past `>` or `&&`.
Source: sysctl.d(5), apparmor.d(5), docker-run(1), podman-run(1).
"""

import os
import re
import shlex
import sys
from collections.abc import Mapping, Sequence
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
SYSTEM_DIRECTORIES = ('/usr/bin', '/usr/local/bin')
INTO_VENV = '(as yourself) install Kubeling into a virtual environment, which can get an AppArmor profile of its own'
RUN_OPTIONS = {
    'docker': ' '.join(f'--security-opt {name}=unconfined' for name in ('seccomp', 'apparmor', 'systempaths')),
    'podman': '--security-opt seccomp=unconfined --security-opt unmask=ALL',
}
"""The options of each engine's `run` with which its container can use namespaces."""
MARKERS = {'podman': '/run/.containerenv', 'docker': '/.dockerenv'}


def setting(disk: Disk, name: str) -> str:
    """The value of a sysctl; empty if the kernel has no such setting."""
    try:
        return disk.read(Path('/proc/sys') / name.replace('.', '/')).decode().strip()
    except OSError:
        return ''


def sysctl(values: Mapping[str, str]) -> str:
    """The command that sets sysctls now and at each boot."""
    return in_one_shell([_set_sysctls(values)])


def engine_around(disk: Disk) -> str:
    """`docker` or `podman` in a container of that engine; otherwise empty."""
    for engine, marker in MARKERS.items():
        # A machine that was made from an image has the marker file too.
        if disk.exists(Path(marker)) and b' /etc/hostname ' in disk.read(Path('/proc/self/mountinfo')):
            return engine
    return ''


def namespaces(disk: Disk) -> str:
    """The command that lifts all known refusals of user namespaces; empty if no cause is known."""
    wanted = {name: allows for name, (denies, allows) in SWITCHES.items() if setting(disk, name) == denies}
    engine = engine_around(disk)
    if engine:
        return f'(on the host) {sysctl(wanted) + " && " if wanted else ""}{engine} run {RUN_OPTIONS[engine]} …'
    commands = []
    if wanted.pop(APPARMOR, None):
        commands = _apparmor_profile()
        if not commands:
            return INTO_VENV
    if wanted:
        commands.append(_set_sysctls(wanted))
    return in_one_shell(commands) if commands else ''


def in_one_shell(commands: Sequence[str]) -> str:
    """One command that runs these shell commands until one fails."""
    script = re.sub(r'["$`\\]', r'\\\g<0>', ' && '.join(commands))
    return f'sh -c "{script}"'


def _set_sysctls(values: Mapping[str, str]) -> str:
    """A shell command that sets and stores sysctls: `sysctl -w` prints its settings in the syntax of sysctl.d."""
    settings = shlex.join(f'{name}={value}' for name, value in values.items())
    return f'sysctl -w {settings} >> {SYSCTL_FILE}'


def _apparmor_profile() -> list[str]:
    """Shell commands that allow user namespaces to this Python alone; none if it is the system's own installation.

    AppArmor knows a program by its path without links. A profile for the system's interpreter would cover every script
    of every user, so the virtual environment first gets a copy that only this user can run.
    """
    program = os.path.realpath(sys.executable)
    commands = []
    if os.path.dirname(program) in SYSTEM_DIRECTORIES:
        if sys.prefix == sys.base_prefix:
            return []
        copy = _link_out_of_venv()
        # The `install` of uutils refuses to replace a link to its source.
        commands.append(shlex.join(['install', '-m', '700', '-o', str(os.getuid()), program, f'{copy}.new']))
        commands.append(shlex.join(['mv', '-f', f'{copy}.new', copy]))
        program = copy
    text = f'abi <abi/4.0>, profile kubeling "{program}" flags=(unconfined) {{ userns, }}'
    return [*commands, f'echo {shlex.quote(text)} > {PROFILE_FILE}', f'apparmor_parser -r {PROFILE_FILE}']


def _link_out_of_venv() -> str:
    """The virtual environment's link to the system's interpreter. Its other names for Python lead to this link."""
    directory, name = os.path.split(sys.executable)
    directory = os.path.realpath(directory)
    while '/' not in os.readlink(f'{directory}/{name}'):
        name = os.readlink(f'{directory}/{name}')
    return f'{directory}/{name}'
