"""`kctl image load | ls | pull | rm`: the images on a cluster's nodes. The server is `knode.images.handlers`."""

import os
import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from importlib import import_module

import click

from kclient.blocking.errors import CommandError
from kcore import imports
from kcore.columns import aligned
from kcore.meta.objects import Obj
from kctl.printers import to_json
from kctl.verbs.image_nodes import (
    MB,
    NODES,
    Node,
    load_archive,
    load_images,
    nodes_of,
    on_each,
    pull_image,
    remove_image,
)
from kctl.verbs.lib.session import Session, Verb, say, warn, with_session
from kctl.verbs.lib.suggestions import SuggestingGroup
from knode.images.reference import parse_reference
from knode.node.errors import ImageError, os_text

ARCHIVES = ('.tar', '.tgz', '.gz', '.zst', '.xz', '.bz2')


class ImageCommands(SuggestingGroup):
    """Imports the builder only for its own commands."""

    BUILDER = ('build', 'prune')
    LOCAL = ('inspect', 'login', 'logout', 'push', 'save', 'tag')

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted((*self.commands, *self.BUILDER, *self.LOCAL))

    def sections(self, ctx: click.Context) -> Mapping[str, Iterable[str]]:
        return {'Local images': sorted((*self.BUILDER, *self.LOCAL)), 'Images on the nodes': sorted(self.commands)}

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in (*self.BUILDER, *self.LOCAL):
            return super().get_command(ctx, cmd_name)
        with imports.quickly():
            module = import_module('kctl.verbs.image_build' if cmd_name in self.BUILDER else 'kctl.verbs.image_local')
        found: click.Command = getattr(module, cmd_name)
        return found


@click.group('image', cls=ImageCommands)
def command() -> None:
    """Build, tag and push images, and manage those on the nodes of a Kubeling cluster."""


@command.command(cls=Verb)
@with_session
@click.argument('sources', metavar='[IMAGE|ARCHIVE]...', nargs=-1)
@click.option('--name', help='Another name for the image on the nodes.')
@NODES
def load(session: Session, sources: Sequence[str], name: str | None, nodes: Sequence[str]) -> int:
    """Put images on the nodes: local ones, as `kctl image build` makes them, or archives.

    An archive is an OCI layout or the output of `docker save`: a file, a directory, or standard input.
    """
    if not sources and sys.stdin.isatty():
        raise CommandError('name a local image or an archive, or pipe an archive in')
    if name and len(sources) > 1:
        raise CommandError('--name needs a single image')
    return max(
        _load_local(session, source, name, nodes)
        if _is_image_name(source)
        else load_archive(source, name, nodes_of(session, nodes))
        for source in sources or ['-']
    )


def _load_local(session: Session, image: str, name: str | None, nodes: Sequence[str]) -> int:
    with imports.quickly():
        from kubeling.build.images import find_built_image  # noqa: PLC0415 — an archive needs no builder

    try:
        with find_built_image(image) as found:
            if found is None:
                raise CommandError(
                    f'{image} is no file and no local image. `kctl image build -t {image} DIRECTORY` builds it, and '
                    f'`kctl image pull {image}` pulls it.\n'
                    f'For an image of Docker, run `docker save {image} | kctl image load`.'
                )
            return load_images([replace(found, names=(name,)) if name else found], nodes_of(session, nodes))
    except ImageError as e:
        raise CommandError(f'{image}: {e}') from None
    except OSError as e:
        raise CommandError(os_text(e)) from None


@command.command(cls=Verb)
@with_session
@click.option('-o', '--output', type=click.Choice(['json']), help='Output format.')
@NODES
def ls(session: Session, output: str | None, nodes: Sequence[str]) -> int:
    """List the images that take disk space."""
    found: dict[tuple[str, str], Obj] = {}

    def collect(node: Node) -> None:
        for image in node.http.get(node.path)['items']:
            for name in image['tags'] or image['digests'][:1] or ['<none>']:
                empty = {'name': name, 'id': image['id'], 'sizeBytes': image['size_bytes'], 'inUse': False, 'nodes': []}
                item = found.setdefault((name, image['id']), empty)
                item['inUse'] |= image['in_use']
                item['nodes'].append(node.name)

    code = on_each(nodes_of(session, nodes), collect)
    items = [found[key] for key in sorted(found)]
    if output:
        say(to_json({'items': items}))
    elif items:
        say(aligned([('IMAGE', 'ID', 'SIZE', 'IN-USE', 'NODES'), *map(_row, items)]))
    else:
        warn('No images found.')
    return code


@command.command(cls=Verb)
@with_session
@click.argument('images', nargs=-1, required=True)
@NODES
def pull(session: Session, images: Sequence[str], nodes: Sequence[str]) -> int:
    """Pull images from their registries, or build `venv:` images."""
    targets = nodes_of(session, nodes)
    return max(on_each(targets, partial(pull_image, image)) for image in images)


@command.command(cls=Verb)
@with_session
@click.argument('images', nargs=-1, required=True)
@NODES
def rm(session: Session, images: Sequence[str], nodes: Sequence[str]) -> int:
    """Remove images by name or id. An image that a pod uses is not removed from any node."""
    if not all(images):
        raise CommandError('image name may not be empty')
    targets = nodes_of(session, nodes)
    return max(remove_image(image, targets) for image in images)


def _row(item: Obj) -> tuple[str, ...]:
    short = item['id'].partition('sha256:')[2][:12] or item['id']
    size = f'{item["sizeBytes"] / MB:.1f}MB'
    return item['name'], short, size, 'yes' if item['inUse'] else 'no', ','.join(item['nodes'])


def _is_image_name(text: str) -> bool:
    """Whether an argument of `load` means an image. A file of that name comes first."""
    if text == '-' or text.endswith(ARCHIVES) or os.path.exists(text):
        return False
    try:
        parse_reference(text)
    except ImageError:
        return False
    return True
