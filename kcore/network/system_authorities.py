"""The certificate authorities that this machine trusts, found as Go finds them.

OpenSSL alone finds fewer. A Python from conda has a bundle of its own, and in a folder only hashed names count.
What this Python trusts stays trusted: on a Mac there is nothing else to read.
Source: Go crypto/x509 (root_linux.go, root_unix.go).
"""

import contextlib
import os
import re
import ssl
from collections.abc import Iterable
from pathlib import Path

from kcore.env import RealDisk

BUNDLES = (
    '/etc/ssl/certs/ca-certificates.crt',  # Debian
    '/etc/pki/tls/certs/ca-bundle.crt',  # Fedora
    '/etc/ssl/ca-bundle.pem',  # openSUSE
    '/etc/pki/tls/cacert.pem',  # OpenELEC
    '/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem',  # RHEL
    '/etc/ssl/cert.pem',  # Alpine
)
"""The first that can be read counts. SSL_CERT_FILE replaces them."""
FOLDERS = ('/etc/ssl/certs', '/etc/pki/tls/certs')
"""Each of their files counts. SSL_CERT_DIR replaces them."""
FILE_BYTES_MAX = 16 << 20
"""A larger file is skipped. A bundle of all public authorities has about 250 kB."""
_CERTIFICATE = re.compile(r'-----BEGIN ((?:TRUSTED )?CERTIFICATE)-----[\w+/=\s]+-----END \1-----')


def trust_system(context: ssl.SSLContext) -> None:
    """Let a client's context trust the machine's authorities. A file or a certificate that is unusable is skipped."""
    context.load_default_certs()
    loaded = set(certificates_in(_bundle_of_python()))
    for certificate in certificates_in(system_files()):
        if certificate not in loaded:
            with contextlib.suppress(ssl.SSLError):
                context.load_verify_locations(cadata=certificate)


def system_files() -> list[Path]:
    """The files in which the machine's authorities are."""
    named = os.environ.get('SSL_CERT_FILE')
    bundles = [Path(bundle) for bundle in ((named,) if named else BUNDLES) if _is_readable(Path(bundle))]
    files = [*_bundle_of_python(), *bundles[:1]]
    folders = os.environ.get('SSL_CERT_DIR')
    for folder in filter(None, folders.split(os.pathsep)) if folders else FOLDERS:
        with contextlib.suppress(OSError):  # most machines have only one of them
            files += sorted(Path(folder).iterdir())
    return files


def certificates_in(files: Iterable[Path]) -> list[str]:
    """The distinct certificates in these files as PEM, without any private key. Unreadable files are skipped."""
    disk = RealDisk()
    text = '\n'.join(disk.read(file).decode('ascii', 'ignore') for file in dict.fromkeys(files) if _is_readable(file))
    return [*dict.fromkeys(f'{found[0]}\n' for found in _CERTIFICATE.finditer(text.replace('\r', '')))]


def _bundle_of_python() -> list[Path]:
    file = ssl.get_default_verify_paths().cafile
    return [Path(file)] if file else []


def _is_readable(file: Path) -> bool:
    return os.path.isfile(file) and os.access(file, os.R_OK) and os.path.getsize(file) <= FILE_BYTES_MAX
