"""Collects what a container needs to reach the network as this machine does: proxies, authorities and pip's index.

They go in as a file, which `adoption` reads. An engine's options would not do: the URLs may hold passwords, and the
engine keeps its options with the container or the image.
"""

import configparser
import contextlib
import json
import os
import re
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

from kcore.env import Env
from kcore.folders import user_folder
from kcore.network.system_authorities import certificates_in, system_files
from kubeling.cluster.container import adoption
from kubeling.cluster.container.engine import PLATFORM_VARIABLE, Engine
from kubeling.cluster.container.sharing import OUTSIDE
from kubeling.cluster.errors import ClusterError

PROXIES = ('HTTP_PROXY', 'HTTPS_PROXY', 'ALL_PROXY')
SERVERS = (*PROXIES, 'PIP_INDEX_URL', 'PIP_EXTRA_INDEX_URL', 'PIP_PROXY')
"""The variables that hold URLs of servers, separated by white space."""
PLAIN = ('NO_PROXY', 'PIP_TRUSTED_HOST', 'PIP_TIMEOUT', 'PIP_DEFAULT_TIMEOUT', 'PIP_RETRIES', PLATFORM_VARIABLE)
"""The variables that mean the same in a container. The last one is for a forwarded `docker build`."""
_ON_LOOPBACK = re.compile(r'(?i)(?P<start>(\w+://)?([^/]*@)?)(localhost|127(\.\d+){3}|\[::1\])(?P<rest>([:/].*)?)')


def collect(engine: Engine, say: Callable[[str], None]) -> bytes:
    """The content of the file. say: gets a warning for each server that no container reaches. Raises ClusterError."""
    given = _pip_settings() | dict(os.environ)
    # On a Mac the engine's virtual machine carries connections to the Mac's loopback address. On Linux nothing does.
    loopback_name = '' if sys.platform == 'linux' else engine.host_name
    of_pip = [Path(os.path.expanduser(given[name])) for name in adoption.PIP_BUNDLES if given.get(name)]
    settings = {
        'variables': _variables(given, loopback_name, say),
        'authorities': ''.join(certificates_in(system_files())),
        'pip_authorities': ''.join(certificates_in(of_pip)),
        'registry_authorities': _registry_authorities(),
    }
    return json.dumps(settings).encode()


@contextlib.contextmanager
def offered(content: bytes, data: Path) -> Iterator[str]:
    """Keep the file in the data directory during one command, and yield the engine's option that names it."""
    with tempfile.TemporaryDirectory(prefix='.surroundings-', dir=data) as folder:
        file = Path(folder, 'settings.json')
        Env.real().disk.replace(file, content, sync=False)
        yield f'--env={adoption.VARIABLE}={OUTSIDE / file.relative_to(data)}'


def _variables(given: dict[str, str], loopback_name: str, say: Callable[[str], None]) -> dict[str, str]:
    """The variables for the container, in which `loopback_name` leads to this machine's loopback address, if any."""
    passed = {name: value for name, value in given.items() if name.upper() in PLAIN}
    for name in sorted(name for name in given if name.upper() in SERVERS):
        urls = []
        for url in given[name].split():
            local = _ON_LOOPBACK.fullmatch(url)
            if url.startswith(('file:', '/')) or (local and not loopback_name):
                say(f'! {name} names a file or the loopback address of this machine, which a container does not reach.')
            elif local:
                urls.append(local['start'] + loopback_name + local['rest'])
                if name.endswith('INDEX_URL'):  # pip allows plain HTTP only for localhost and for trusted hosts
                    passed['PIP_TRUSTED_HOST'] = f'{given.get("PIP_TRUSTED_HOST", "")} {loopback_name}'.strip()
            else:
                urls.append(url)
        if urls:
            passed[name] = ' '.join(urls)
    if loopback_name and any(name.upper() in PROXIES for name in passed):
        for name in [name for name in passed if name.upper() == 'NO_PROXY'] or ['NO_PROXY']:
            if passed.get(name) != '*':  # no proxy could resolve the engine's name for this machine
                passed[name] = f'{passed.get(name, "")},{loopback_name}'.lstrip(',')
    return passed


def _pip_settings() -> dict[str, str]:
    """The settings in pip's files, as variables. Raises ClusterError. Source: pip's manual, "Configuration"."""
    named = os.environ.get('PIP_CONFIG_FILE', '')
    if named == os.devnull:
        return {}
    of_system = [Path(folder, 'pip') for folder in (os.environ.get('XDG_CONFIG_DIRS') or '/etc/xdg').split(os.pathsep)]
    of_system += [Path('/etc'), Path('/Library/Application Support/pip')]
    of_user = [Path.home() / '.pip', _config_home() / 'pip', Path.home() / 'Library/Application Support/pip']
    folders = [*of_system, *(() if os.path.exists(named) else of_user), Path(sys.prefix)]
    parser = configparser.RawConfigParser()
    for file in (*(folder / 'pip.conf' for folder in folders), named):
        try:
            parser.read(file)
        except configparser.Error, UnicodeError:  # the error would quote the line, which may hold a password
            raise ClusterError(f"{file} is not a valid file of pip's settings.") from None
    entries = [entry for section in ('global', 'install') if section in parser for entry in parser.items(section)]
    return {'PIP_' + key.removeprefix('--').replace('-', '_').upper(): value for key, value in entries}


def _config_home() -> Path:
    return user_folder('XDG_CONFIG_HOME', '.config').parent


def _registry_authorities() -> dict[str, str]:
    """The authorities that Docker and Podman keep for single registries, by their new paths below `certs.d`."""
    folders = [root / tool for root in (_config_home(), Path('/etc')) for tool in ('docker', 'containers')]
    folders.append(Path.home() / '.docker')  # Docker Desktop's place
    readable = [folder for folder in folders if os.access(folder / 'certs.d', os.R_OK | os.X_OK)]
    files = [file for folder in readable for file in sorted(folder.glob('certs.d/*/*.crt'))]
    found = {f'{file.parent.name}/{number}.crt': ''.join(certificates_in([file])) for number, file in enumerate(files)}
    return {name: text for name, text in found.items() if text}
