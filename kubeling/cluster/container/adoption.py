"""Applies, inside a container, the settings that `surroundings` has collected on the user's machine.

`python adoption.py FILE COMMAND…` runs a command with them. The image's build runs pip so, before Kubeling is
installed. This module therefore uses only the standard library.
"""

import hashlib
import json
import os
import ssl
import sys
import tempfile
from pathlib import Path

VARIABLE = 'KUBELING_CONTAINER_SURROUNDINGS'
"""The variable that names the file of settings."""
PIP_BUNDLES = ('PIP_CERT', 'REQUESTS_CA_BUNDLE', 'CURL_CA_BUNDLE')
"""The variables that name the certificate authorities of pip."""


def adopt(file: Path, home: Path) -> None:
    """Put the settings into this process's environment, and their certificates below `home`. Raises OSError."""
    settings = json.loads(file.read_bytes())
    os.environ.update(settings['variables'])
    # The user's authorities come in addition, because a base image may have some of its own.
    authorities = _text_of(ssl.get_default_verify_paths().cafile) + settings['authorities']
    of_pip = authorities + settings['pip_authorities'] + ''.join(_text_of(os.environ.get(name)) for name in PIP_BUNDLES)
    files = {'authorities.pem': authorities, 'pip.pem': of_pip}
    files |= {f'containers/certs.d/{name}': text for name, text in settings['registry_authorities'].items()}
    folder = _stored(files, home)
    if settings['authorities']:
        os.environ['SSL_CERT_FILE'] = str(folder / 'authorities.pem')
    if settings['authorities'] or settings['pip_authorities']:
        os.environ.update(dict.fromkeys(PIP_BUNDLES, str(folder / 'pip.pem')))
    if settings['registry_authorities']:
        os.environ['XDG_CONFIG_HOME'] = str(folder)


def _text_of(path: str | None) -> str:
    return Path(path).read_text('ascii', 'ignore') + '\n' if path and os.path.isfile(path) else ''


def _stored(files: dict[str, str], home: Path) -> Path:
    """A folder with these files. It is named by their hash, so that a command never changes those of the cluster."""
    folder = home / 'certificates' / hashlib.sha256(json.dumps(files).encode()).hexdigest()[:16]
    for name, text in files.items():
        path = folder / name
        if not path.exists() or path.read_text() != text:
            path.parent.mkdir(parents=True, exist_ok=True)
            with tempfile.NamedTemporaryFile('w', dir=folder, delete=False) as draft:
                draft.write(text)
            os.replace(draft.name, path)
    return folder


if __name__ == '__main__':
    given = Path(sys.argv[1])
    adopt(given, given.parent)
    os.execvp(sys.argv[2], sys.argv[2:])  # noqa: S606 — the command of our own Dockerfile
