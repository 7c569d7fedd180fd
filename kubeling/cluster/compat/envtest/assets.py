"""The directory of programs that envtest runs, and the release that a Go project asks for."""

import os
import re
import shutil
import zlib
from pathlib import Path

from kcore import presence
from kcore.env import Env
from kcore.folders import user_folder
from kubeling.cluster.compat import launchers
from kubeling.files import is_launcher

VARIABLE = 'ENVTEST_K8S_VERSION'
_MINOR = r'v?1\.(\d{1,3})\b'
_FILES = {
    'Makefile': re.compile(rf'^(?:export[ \t]+)?{VARIABLE}[ \t]*[?:]*=[ \t]*["\']?{_MINOR}', re.MULTILINE),
    'go.mod': re.compile(r'^(?:[^/\n]*|.*=> *)(?<![\w.])k8s\.io/api v0\.([1-9]\d{1,2})\.', re.MULTILINE),
}
"""Where a project names its release, in order. kubebuilder's Makefile either has a number or reads go.mod."""


def asked(start: Path, env: Env) -> tuple[int, str] | None:
    """The minor release that the project around a directory asks for, and where it says so. Raises OSError."""
    found = re.match(_MINOR, os.environ.get(VARIABLE, ''))
    if found:
        return int(found[1]), VARIABLE
    for folder in (start, *start.parents):
        for name, pattern in _FILES.items():
            file = folder / name
            text = env.disk.read(file).decode('utf-8-sig', 'replace') if presence.is_file(file) else ''
            minors = pattern.findall(text)
            if minors:
                return int(minors[-1]), os.path.relpath(folder / name, start)  # `replace` follows `require`
        if presence.exists(folder / '.git'):
            break
    return None


def write(folder: Path | None, release: str, switch: str, env: Env) -> dict[str, str]:
    """Write the programs, by default to the user's cache. Returns the variables that make envtest use them.

    Raises CommandError, OSError.
    """
    server = (f'--kubernetes-version={release}', *([f'--with={switch}'] if switch else ()))
    commands = {
        'etcd': launchers.module('kubeling.cluster.compat.envtest', 'etcd'),
        'kube-apiserver': launchers.module('kubeling.cluster.compat.envtest', 'kube-apiserver', *server),
        'kubectl': _kubectl(env),
    }
    if folder is None:  # shells with other settings or installations must not overwrite each other's programs
        name = '-'.join(filter(None, (release, switch, f'{zlib.crc32(ascii(commands).encode()):08x}')))
        folder = user_folder('XDG_CACHE_HOME', '.cache') / 'envtest' / name
    folder = folder.absolute()
    launchers.write(folder, commands, env)
    programs = {f'TEST_ASSET_{name.upper().replace("-", "_")}': str(folder / name) for name in commands}
    return {'KUBEBUILDER_ASSETS': str(folder), 'ENVTEST_USE_ENV': 'true', **programs}


def _kubectl(env: Env) -> list[str]:
    """The user's kubectl, or else kctl. One of our scripts on the PATH would end up calling itself."""
    found = shutil.which('kubectl')
    is_real = found and not is_launcher(Path(found), env)
    return [os.path.abspath(found)] if found and is_real else launchers.module('kctl')
