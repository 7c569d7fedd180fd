"""A systemd unit for a machine. Sources: systemd.service(5), systemd.exec(5), systemd.kill(5), systemd.syntax(7).

A system unit runs as the owner of the data directory. Variables may hold passwords, so they go into `kubeling.env`
beside the unit, with the mode 0600, and `--print` leaves them out.
"""

import asyncio
import os
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path

from kcore.env import Env
from knode.runtime.door.machine import delegation
from kubeling.cluster.directory import hints, supervisors
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.machines import variables
from kubeling.cluster.settings.layout import MachineLayout

NAME = 'kubeling.service'
BOOTED = Path('/run/systemd/system')
"""The path that exists if systemd is the init system. Source: sd_booted(3)."""
START_S = 60.0
POLL_S = 0.25
SETTLED_S = 3.0
"""How long a machine's unit must run to count as having passed the checks of its start."""
EXIT_EXEC = 203
"""The exit code with which systemd reports that it could not execute the program.

Source: systemd.exec(5), "Process exit codes".
"""
UNIT = """[Unit]
Description=Kubeling
Wants=network-online.target
After=network-online.target time-sync.target

[Service]
{start}
{settings}
Restart=on-failure
RestartSec=5
# A server that has given way to a recovered one.
RestartPreventExitStatus=3
# The supervisor stops components and pods in order. If it crashes, the pods keep running.
KillMode=process
OOMPolicy=continue
# Longer than the longest terminationGracePeriodSeconds of your pods.
TimeoutStopSec=300
Delegate=yes
TasksMax=infinity
LimitNOFILE=524288

[Install]
WantedBy={target}
"""
OWN_GROUP = f'{delegation.MOUNT}/system.slice/%n'
DELEGATED = rf"""Environment={delegation.UNIT_VARIABLE}={OWN_GROUP}
# While pods outlive a crash, the unit can only start again in a control group that hands no controllers down.
ExecStopPost=-find {OWN_GROUP} -depth -type d \
  -exec sh -c 'echo -cpu -memory -pids >$$0/cgroup.subtree_control' {{}} \;"""
"""The settings of an ordinary user's system unit, which can get no scope (`knode.runtime.delegation`)."""


def command(layout: MachineLayout) -> list[str]:
    """The command line that starts the machine with this installation.

    `-P` keeps a checkout in the working directory from replacing it.
    """
    return [sys.executable, '-P', '-m', 'kctl', layout.command, f'--data-dir={layout.data}']


def _quoted(text: str) -> str:
    return '"{}"'.format(text.translate({ord('\\'): '\\\\', ord('"'): '\\"', ord('\n'): '\\n', ord('%'): '%%'}))


def _exec_start(layout: MachineLayout) -> str:
    program, *arguments = map(_quoted, command(layout))
    return f'ExecStart={program} {" ".join(arguments).replace("$", "$$")}'


def unit(layout: MachineLayout, *, user: bool) -> str:
    settings = [
        'Environment=' + _quoted(f'PATH={os.environ.get("PATH", os.defpath)}'),
        'EnvironmentFile=-' + str(_variables_file(user=user)).replace('%', '%%'),
    ]
    directory = os.getcwd()
    if re.fullmatch(r'[^\n]*[^\s\\]', directory):  # for relative paths in variables; it has no quoting
        settings.append('WorkingDirectory=-' + directory.replace('%', '%%'))
    if not user:
        uid = layout.data.stat().st_uid
        settings += [f'User={uid}', *([DELEGATED] if uid else [])]
    target = 'default.target' if user else 'multi-user.target'
    return UNIT.format(start=_exec_start(layout), settings='\n'.join(settings), target=target)


def _file(*, user: bool) -> Path:
    config = Path(os.environ.get('XDG_CONFIG_HOME') or Path.home() / '.config')
    return (config / 'systemd/user' if user else Path('/etc/systemd/system')) / NAME


def _variables_file(*, user: bool) -> Path:
    return _file(user=user).with_suffix('.env')


def _assignments(kept: Mapping[str, str]) -> bytes:
    """The variables as a private environment file. They may hold passwords, and every user can read a unit."""
    escaped = {name: re.sub(r'["\\`$]', r'\\\g<0>', value) for name, value in kept.items()}
    return os.fsencode(''.join(f'{name}="{value}"\n' for name, value in escaped.items()))


def _run(program: str, *words: str, user: bool) -> subprocess.CompletedProcess[str]:
    argv = [program, *(['--user'] if user else []), *words]
    return subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)  # noqa: S603


def _systemctl(*words: str, user: bool) -> str:
    done = _run('systemctl', *words, user=user)
    if done.returncode:
        raise ClusterError(f'`{" ".join(done.args)}` failed: {done.stderr.strip()}')
    return done.stdout


def install(layout: MachineLayout, env: Env, *, user: bool) -> str:
    """Install the unit, and return what was done and what is left to do. Raises ClusterError, OSError."""
    file = _file(user=user)
    systemctl = 'systemctl --user' if user else 'systemctl'
    kept = variables.kept()
    env.disk.mkdir(file.parent, 0o755)
    env.disk.replace(_variables_file(user=user), _assignments(kept), 0o600)
    env.disk.replace(file, os.fsencode(unit(layout, user=user)), 0o644)
    keeps = f'It keeps these variables of this shell: {", ".join(["PATH", *kept])}.'
    if not env.disk.exists(BOOTED):
        return f'Wrote {file}. systemd is not running; once it is, run `{systemctl} enable --now kubeling`.\n{keeps}'
    runs = bool(supervisors.of(layout, env))
    _systemctl('daemon-reload', user=user)
    _systemctl('enable', *([] if runs else ['--now']), NAME, user=user)
    why = _rehearse(layout, user=user) if runs else asyncio.run(_await_start(layout, env, user=user))
    if why:
        raise ClusterError(f'{file} is written and enabled, but {why}')
    lines = [f'Wrote and enabled {file}.' if runs else f'Wrote, enabled and started {file}.', keeps]
    if runs:
        lines.append(
            f'To move the running machine to systemd: {hints.cluster(layout, "down")} && {systemctl} start kubeling'
        )
    if user:
        lines.append('To run it while you are logged out: loginctl enable-linger')
    return '\n'.join(lines)


async def _await_start(layout: MachineLayout, env: Env, *, user: bool) -> str:
    """Why the unit has not come up; empty if it has. systemd calls a unit active before it executes the program."""
    began = absent = env.clock.monotonic()
    journal = f'see `journalctl{" --user" if user else ""} -u kubeling`.'
    while (now := env.clock.monotonic()) - absent < SETTLED_S:
        shown = _systemctl('show', '--property=SubState,ExecMainStatus', NAME, user=user)
        state = dict(line.partition('=')[::2] for line in shown.splitlines())
        status = state.get('ExecMainStatus')
        if status == str(EXIT_EXEC):
            return _not_executable()
        if state.get('SubState') != 'running':
            return f'it has ended with status {status}; {journal}'
        if not supervisors.of(layout, env):
            if now - began > START_S:
                return f'the machine does not run after {START_S:g} s; {journal}'
            absent = now
        await asyncio.sleep(POLL_S)
    return ''


def _rehearse(layout: MachineLayout, *, user: bool) -> str:
    """Try the unit's program in a transient unit (systemd-run(1)): the real one cannot start while the machine runs."""
    owner = [] if user else [f'--uid={layout.data.stat().st_uid}']
    program = (sys.executable, '-P', '-m', 'kctl', '--version')
    done = _run('systemd-run', '--wait', '--collect', '--quiet', *owner, *program, user=user)
    if done.returncode == EXIT_EXEC:
        return _not_executable()
    failure = f'`{shlex.join(done.args)}` fails with status {done.returncode}, and so may the unit. {done.stderr}'
    return failure.strip() if done.returncode else ''


def _not_executable() -> str:
    """The advice when systemd cannot execute the program. Source: semanage-fcontext(8); hhd-dev/hhd pull 168."""
    folder = os.path.dirname(sys.executable)
    return (
        f'systemd cannot execute {sys.executable} (status 203/EXEC). With SELinux, as on Fedora and RHEL, a system '
        'unit may not execute files below a home directory. Install a unit with --user, or label the programs:\n'
        f'  sudo semanage fcontext -a -t bin_t {shlex.quote(re.escape(folder) + "(/.*)?")}\n'
        f'  sudo restorecon -R {shlex.quote(folder)}\n'
        "Without SELinux, check that the unit's user may execute that file. Then repeat this command."
    )


def repoint(layout: MachineLayout, env: Env) -> None:
    """Let this machine's unit start this installation. Raises ClusterError, OSError."""
    for user, after in _repointed(layout, env):
        env.disk.replace(_file(user=user), after.encode(), 0o644)
        if env.disk.exists(BOOTED):
            _systemctl('daemon-reload', user=user)


def warnings(layout: MachineLayout, env: Env) -> list[str]:
    """A sentence for each unit of this machine that starts another installation."""
    return [
        f'{_file(user=user)} starts another installation than {sys.prefix}, which may not read the data. '
        f'Repeat `kctl {layout.command} install{" --user" if user else ""}`.'
        for user, _ in _repointed(layout, env)
    ]


def _repointed(layout: MachineLayout, env: Env) -> Iterator[tuple[bool, str]]:
    """For each unit of this machine that starts another installation: whether it is a user's, and its right text."""
    start = _exec_start(layout)
    own_folder = _quoted(os.path.dirname(sys.executable)).removesuffix('"')
    ours = re.compile(rf'^ExecStart=.*{re.escape(start[start.rindex("--data-dir=") :])}$', re.MULTILINE)
    for user in (False, True):
        file = _file(user=user)
        before = env.disk.read(file).decode() if env.disk.exists(file) else ''
        found = ours.search(before)
        if found and not found[0].startswith(f'ExecStart={own_folder}/'):
            yield user, ours.sub(lambda _: start, before)
