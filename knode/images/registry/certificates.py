"""The certificates that Docker and Podman keep for a registry, in `certs.d/HOST[:PORT]`.

Each `*.crt` there is an authority beside those of the system. `NAME.cert` and `NAME.key` identify the client.
Source: containers-certs.d(5), Docker's manual "Verify repository client with certificates".
"""

import os
import ssl
from pathlib import Path

from kcore.env import Disk
from kcore.network.trust import foreign_client
from knode.node.errors import ImageError

TOOLS = ('docker', 'containers')


def config_home() -> Path:
    return Path(os.environ.get('XDG_CONFIG_HOME') or os.path.expanduser('~/.config'))


def files_of(host: str) -> list[Path]:
    """The files for a registry that this user may read. host: as in image names."""
    folders = [root / tool / 'certs.d' / host for root in (config_home(), Path('/etc')) for tool in TOOLS]
    readable = [folder for folder in folders if os.access(folder, os.R_OK | os.X_OK)]
    return [file for folder in readable for file in sorted(folder.glob('*')) if file.suffix in {'.crt', '.cert'}]


def context(disk: Disk, files: list[Path], *, insecure: bool) -> ssl.SSLContext:
    """The TLS settings for a registry. insecure: its certificate is not verified. Raises ImageError."""
    file = next((file for file in files if file.suffix == '.cert'), None)
    try:
        pair = (disk.read(file), disk.read(file.with_suffix('.key'))) if file else None
        made = foreign_client(pair=pair, insecure=insecure, setting='a file of certs.d')
        for file in files:
            if file.suffix == '.crt':
                made.load_verify_locations(file)
    except OSError as e:
        raise ImageError(f'{file} cannot be used: {e}') from e
    return made
