"""`kctl cp`: copy a file or a folder into a container or out of it, through the container's `tar`.

Source of the rules and texts: kubectl pkg/cmd/cp.
"""

import io
import os
import posixpath
from collections.abc import Buffer, Iterator
from contextlib import suppress
from typing import Any, NamedTuple

import click

from kclient.blocking.errors import CommandError
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj
from kctl.verbs.cp.packing import Packer
from kctl.verbs.cp.unpacking import CutArchive, unpack
from kctl.verbs.lib import completing, streams
from kctl.verbs.lib.containers import default_container, valid_container
from kctl.verbs.lib.session import Session, Verb, warn, with_session


class Place(NamedTuple):
    """One argument: `[[NAMESPACE/]POD:]PATH`. Without a pod, the path is on this machine."""

    path: str
    pod: str = ''
    namespace: str = ''


class Container(NamedTuple):
    session: Session
    pod: Obj
    name: str

    def run(self, words: list[str], ends: streams.Streams) -> int:
        return streams.connect(self.session, self.pod, self.name, ends, words)


class _Pieces(io.RawIOBase):
    """Pieces of bytes as a file."""

    def __init__(self, pieces: Iterator[bytes]) -> None:
        self._pieces = filter(None, pieces)
        self._piece = io.BytesIO()

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Buffer) -> int:
        if size := self._piece.readinto(buffer):
            return size
        self._piece = io.BytesIO(next(self._pieces, b''))
        return self._piece.readinto(buffer)


@click.command('cp', cls=Verb)
@with_session
@click.argument('args', nargs=-1, shell_complete=completing.copied)
@click.option('-c', '--container', default='', help='Name of the container.')
@click.option('--no-preserve', is_flag=True, help='Do not keep owners and permissions in the container.')
def command(session: Session, args: tuple[str, ...], **options: Any) -> int:
    """Copy a file or folder to or from a container that has `tar`: `cp site web:/srv`, `cp shop/web:/srv/log log`."""
    if len(args) != 2:
        raise CommandError('source and destination are required')
    source, target = map(_place, args)
    if source.pod and target.pod:
        raise CommandError('one of src or dest must be a local file specification')
    if not (source.path and target.path):
        raise CommandError('filepath can not be empty')
    if source.pod:
        code = _download(_container(session, source, options['container']), source.path, target.path)
    elif not target.pod:
        raise CommandError('one of src or dest must be a remote file specification')
    elif not os.path.exists(source.path):
        raise CommandError(f"{source.path} doesn't exist in local filesystem")
    else:
        container = _container(session, target, options['container'])
        code = _upload(container, source.path, target.path, preserve=not options['no_preserve'])
    if code:
        warn(f'command terminated with exit code {code}')
    return code


def _place(arg: str) -> Place:
    where, colon, path = arg.partition(':')
    if not colon:
        return Place(_without_last_slash(arg))
    namespace, _, pod = where.rpartition('/')
    if not pod or '/' in namespace:
        raise CommandError('filespec must match the canonical format: [[namespace/]pod:]file/path')
    return Place(_without_last_slash(path), pod, namespace)


def _without_last_slash(path: str) -> str:
    return path.rstrip('/') or path[:1]


def _container(session: Session, place: Place, name: str) -> Container:
    pod = session.http.get(PODS.object_path(place.namespace or session.namespace, place.pod))
    return Container(session, pod, valid_container(pod, name or default_container(pod, quiet=False)))


def _upload(container: Container, source: str, target: str, *, preserve: bool) -> int:
    """Copy to the path `target`, or into it if it is a folder. Returns the exit code of `tar`."""
    with suppress(CommandError):  # an image may have `tar` and no `test`. Any other cause recurs with `tar`
        if container.run(['test', '-d', target], streams.Streams()) == 0:
            target = posixpath.join(target, os.path.basename(source))
    folder, name = posixpath.split(posixpath.normpath(target))
    packer = Packer(os.path.normpath(source), name or '.')
    flags = [] if preserve else ['--no-same-permissions', '--no-same-owner']
    ends = streams.Streams(stdin=True, read=packer.read)
    code = container.run(['tar', *flags, '-xmf', '-', '-C', folder or '.'], ends)
    if packer.failure:
        raise packer.failure
    if not (code or packer.is_complete):
        raise CommandError('tar ended in the container before it had all files')
    return code


def _download(container: Container, source: str, target: str) -> int:
    """Copy to the path `target`. Returns the exit code of `tar`."""
    with streams.running(*container, streams.Streams(), ['tar', 'cf', '-', source]) as tar:
        try:
            unpack(io.BufferedReader(_Pieces(tar.output())), source, target)
        except CutArchive:
            if not tar.code:  # else `tar` has said why it stopped
                raise
    return tar.code
