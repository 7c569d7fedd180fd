"""Images that are programs of this machine.

`host:/path` is a program, `py://module:function` a Python function run by this interpreter in a process of its own.
A stand-in is a local program that replaces a well-known image when no registry is used.
"""

import os
import re
import sys
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from kcore.contracts.programs import STAND_IN
from knode.images.reference import parse_reference
from knode.node.errors import ImageError, InvalidImageName
from knode.standins.pages import PAGES

DEFAULT_PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin'
RUN_PY = str(Path(__file__).with_name('run.py'))

_TAG = r'(?::\w[\w.-]{0,127})?(?:@sha256:[0-9a-f]{64})?'
"""Matches the tag or digest that charts append to every image."""
_PYTHON = re.compile(rf'py://([A-Za-z_][\w.]*):([A-Za-z_]\w*){_TAG}')
_WELL_KNOWN_REPOS = frozenset(
    {
        'docker.io/library',
        'public.ecr.aws/docker/library',
        'registry.k8s.io',
        'registry.k8s.io/e2e-test-images',
        'k8s.gcr.io',
        'gcr.io/google-containers',
        'gcr.io/google_containers',
        'gcr.io/google-samples',
        'us-docker.pkg.dev/google-samples/containers/gke',
        'docker.io/hashicorp',
        'docker.io/curlimages',
        'docker.io/nginxinc',
    }
)


@dataclass(frozen=True, slots=True)
class Image:
    """The files, command and settings from which a container starts."""

    reference: str
    id: str
    entrypoint: tuple[str, ...] = ()
    cmd: tuple[str, ...] = ()
    env: Mapping[str, str] = field(default_factory=dict)
    size_bytes: int = 0
    """The image's size; 0 for host programs and stand-ins."""
    layers: tuple[str, ...] = ()
    """The directories of the root file system, topmost first; empty if containers see the machine's files."""
    user: str = ''
    """`USER[:GROUP]`, names or numbers of the image's own /etc/passwd and /etc/group."""
    cwd: str = ''
    stop_signal: str = ''
    volumes: tuple[str, ...] = ()
    """The paths of the image's VOLUME instructions."""
    digest: str = ''
    """Digest of the manifest or index in the registry."""
    borrowed: tuple[str, ...] = ()
    """Paths of the machine that are mounted read-only into the image's root."""
    pages: tuple[str, bytes] | None = None
    """For the stand-in of a web server: the directory that it serves, and its `index.html`."""
    logins: tuple[str, ...] = ()
    """The `Login.marks` of the logins that may use this private image; empty if every pod may."""
    is_fallback: bool = False
    """Whether this is a stand-in that the user did not ask for: the real image could not be had."""


def _python(target: str) -> tuple[str, ...]:
    return (sys.executable, RUN_PY, target)


NAMED: Mapping[str, tuple[tuple[str, ...], tuple[str, ...]]] = {
    **dict.fromkeys(('busybox', 'alpine', 'debian', 'ubuntu', 'centos', 'fedora'), ((), ('sh',))),
    'bash': ((), ('bash',)),
    'perl': ((), ('perl',)),
    'curl': (('curl',), ()),
    'python': ((), (sys.executable,)),
    'hello': (_python('knode.standins.hello:main'), ()),
    'nginx': (_python('knode.standins.static:main'), ()),
    'httpd': (_python('knode.standins.static:httpd'), ()),
    'nginx-unprivileged': (_python('knode.standins.static:unprivileged'), ()),
    'hello-app': (_python('knode.standins.echo:hello_app'), ()),
    'http-echo': (_python('knode.standins.echo:http_echo'), ()),
    **dict.fromkeys(('pause', 'pause-amd64'), (_python('knode.standins.pause:main'), ())),
    'agnhost': (_python('knode.standins.agnhost:main'), ('pause',)),
}
"""The entrypoint and default arguments of each stand-in, by the image's short name. Tags are ignored."""
_WITHOUT_DISTRIBUTION = frozenset({'busybox', 'hello', 'pause', 'pause-amd64'})


def is_program(reference: str) -> bool:
    """Whether an image reference names a program of this machine."""
    return reference.startswith(('host:', 'py://'))


def program(reference: str) -> Image:
    """The image for a `host:` or `py://` reference. Raises InvalidImageName, or ImageError for a missing file."""
    if reference.startswith('host:'):
        if not reference.startswith('host:/'):
            raise InvalidImageName(f'Failed to apply default image tag "{reference}": host: needs an absolute path')
        path = existing_path(reference)
        return Image(reference, f'host://{path}', (path,))
    found = _PYTHON.fullmatch(reference)
    if found is None:
        raise InvalidImageName(f'Failed to apply default image tag "{reference}": must be py://module:function')
    return Image(reference, reference, _python(f'{found[1]}:{found[2]}'))


def stand_in(reference: str) -> Image | None:
    """The stand-in for a well-known image, if there is one. Raises InvalidImageName."""
    repository, _, name = parse_reference(reference).name.rpartition('/')
    if repository not in _WELL_KNOWN_REPOS or name not in NAMED:
        return None
    entrypoint, cmd = NAMED[name]
    return Image(reference, f'{STAND_IN}{name}', entrypoint, cmd, pages=PAGES.get(name))


def is_server(image: Image) -> bool:
    """Whether a stand-in's own program only serves or waits, and writes no file whatever its arguments are."""
    return RUN_PY in image.entrypoint and image.id != f'{STAND_IN}agnhost'


def links_var_run(image: Image) -> bool:
    """Whether this stands in for an image in which /var/run is a link to /run, as it is in every distribution."""
    return image.id.startswith(STAND_IN) and image.id.removeprefix(STAND_IN) not in _WITHOUT_DISTRIBUTION


def existing_path(reference: str) -> str:
    """The file of a `host:` or `venv:` image. A tag is ignored unless it is part of the name. Raises ImageError."""
    path = reference.partition(':')[2]
    for candidate in (path, re.sub(f'{_TAG}$', '', path)):
        if os.path.exists(candidate):
            return candidate
    raise ImageError(f'image "{reference}" not found: no such file on this node')


def host_environment(*, is_stand_in: bool = False) -> dict[str, str]:
    """The variables that host programs inherit from the agent. A stand-in has no locale or zone, like its image."""
    names = ('PATH',) if is_stand_in else ('PATH', 'LANG', 'LC_ALL', 'TZ')
    kept = {k: v for k in names if (v := os.environ.get(k))}
    return {'PATH': DEFAULT_PATH, **kept}
