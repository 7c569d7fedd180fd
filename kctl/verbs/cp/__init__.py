"""`kctl cp`: copy a file or a folder into a container or out of it, through the container's `tar`.

Source of the rules and texts: kubectl pkg/cmd/cp.
"""

import os
import posixpath
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj
from kctl.verbs.cp.packing import Packer
from kctl.verbs.cp.unpacking import CutArchive, unpack
from kctl.verbs.lib import completing, streams
from kctl.verbs.lib.containers import default_container, valid_container
from kctl.verbs.lib.session import Session, Verb, warn, with_session


@dataclass(frozen=True, slots=True)
class Place:
    """One argument: `[[NAMESPACE/]POD:]PATH`. Without a pod, the path is on this machine."""

    path: str
    pod: str = ''
    namespace: str = ''


@dataclass(frozen=True, slots=True)
class Container:
    session: Session
    pod: Obj
    name: str

    def run(self, words: list[str], ends: streams.Streams) -> int:
        return streams.connect(self.session, self.pod, self.name, ends, words)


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
    reading, writing = os.pipe()

    def unpack_pipe() -> None:
        with os.fdopen(reading, 'rb') as archive:
            unpack(archive, source, target)

    code = 0
    with ThreadPoolExecutor(1) as pool:
        unpacked = pool.submit(unpack_pipe)
        # The pipe breaks if the unpacking has failed, whose error is raised below.
        with suppress(BrokenPipeError), os.fdopen(writing, 'wb') as pipe:

            def write(data: bytes) -> None:
                pipe.write(data)

            code = container.run(['tar', 'cf', '-', source], streams.Streams(write=write))
    if not (code and isinstance(unpacked.exception(), CutArchive)):  # `tar` has said why it stopped
        unpacked.result()
    return code
