"""The command line of Docker or Podman. Both take the same arguments for all that is used here."""

import functools
import json
import os
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from kcore.env import Env
from kcore.meta.objects import Obj, get_path
from kubeling.cluster.errors import ClusterError
from kubeling.files import is_launcher

ANSWER_S = 20.0
"""How long an engine may take to describe itself."""
ERROR_LINES = 12
"""How many of its last lines a failed command shows."""
PLATFORM_VARIABLE = 'DOCKER_DEFAULT_PLATFORM'
HOST_NAMES = {'docker': 'host.docker.internal', 'podman': 'host.containers.internal'}
"""The name by which the containers of each engine reach the user's machine."""


@dataclass(frozen=True, slots=True)
class Engine:
    """A container engine. Methods raise ClusterError."""

    program: str

    @property
    def path(self) -> str:
        """The engine's own program. The stand-in of `kctl kind env` may come before it on the PATH."""
        for folder in os.get_exec_path():
            path = shutil.which(self.program, path=folder)
            if path and not is_launcher(Path(path), Env.real()):
                return path
        if self.is_stand_in:
            raise ClusterError(f'the only {self.program} on the PATH is that of `kctl kind env`, which is no engine.')
        raise ClusterError(f'{self.program} is not on the PATH.')

    @property
    def host_name(self) -> str:
        return HOST_NAMES[self._kind]

    @property
    def _kind(self) -> str:
        """`docker` or `podman`. The program's name does not tell, since Podman is often installed as `docker`."""
        return 'podman' if 'host' in _info(self) else 'docker'

    @property
    def is_podman(self) -> bool:
        return self._kind == 'podman'

    @property
    def is_stand_in(self) -> bool:
        """Whether the program is that of `kctl kind env`."""
        path = shutil.which(self.program)
        return path is not None and is_launcher(Path(path), Env.real())

    def run(self, *arguments: str, timeout_s: float | None = None, stdin: IO[bytes] | None = None) -> str:
        """Run a command of the engine, and return its output."""
        command = f'`{self.program} {arguments[0]}`'
        try:
            done = subprocess.run(  # noqa: S603
                [self.path, *arguments],
                env=environment(),
                stdin=stdin or subprocess.DEVNULL,
                capture_output=True,
                errors='replace',
                timeout=timeout_s,
                check=False,
            )
        except subprocess.TimeoutExpired:
            raise ClusterError(f'{command} does not answer.') from None
        if done.returncode != 0:
            lines = (done.stdout + done.stderr).strip().splitlines()[-ERROR_LINES:]
            raise ClusterError(f'{command} failed: ' + '\n'.join(lines))
        return done.stdout.strip()

    def require_running(self) -> None:
        self.run('ps', '--quiet', timeout_s=ANSWER_S)

    def own_user(self) -> str:
        """The `UID:GID` in a container whose files belong to this user. In a rootless engine that is root."""
        return '0:0' if self._has_security('rootless', 'rootless') else f'{os.getuid()}:{os.getgid()}'

    def build_options(self) -> list[str]:
        """The options of `build` for an image that runs without an emulator."""
        if self.is_podman:
            return []
        # Docker would otherwise build on a foreign base image that it has pulled earlier.
        return [f'--platform=linux/{self.run("version", "--format", "{{.Server.Arch}}")}']

    def run_options(self, *, own_network: bool) -> list[str]:
        """The options of `run` that replace those of the engine's defaults which do not fit a cluster."""
        options = []
        if self._has_security('selinux', 'selinuxEnabled'):
            # SELinux refuses a bind mount of the user's files. The other way out would change their labels for good.
            options.append('--security-opt=label=disable')
        if 'pids' in (get_path(_info(self), 'host.cgroupControllers') or ()):
            options.append('--pids-limit=-1')  # Podman would allow all components and pods 2,048 threads together
        if own_network and self._kind == 'docker' and sys.platform == 'linux':
            options.append(f'--add-host={self.host_name}:host-gateway')  # the other engines define the name themselves
        return options

    def _has_security(self, in_docker: str, in_podman: str) -> bool:
        """Whether the engine reports a security feature, for which each engine has its own name."""
        info = _info(self)
        if self.is_podman:
            return bool(get_path(info, f'host.security.{in_podman}'))
        return f'name={in_docker}' in (info.get('SecurityOptions') or ())


def environment() -> dict[str, str]:
    """The environment of an engine's command. The platform that the user builds for is not that of the cluster."""
    return {name: value for name, value in os.environ.items() if name != PLATFORM_VARIABLE}


@functools.cache
def _info(engine: Engine) -> Obj:
    info: Obj = json.loads(engine.run('info', '--format', '{{json .}}', timeout_s=ANSWER_S))
    return info
