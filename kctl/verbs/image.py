"""`kctl image load | ls | pull | rm`: the images on a cluster's nodes. The server is `knode.images.handlers`."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from importlib import import_module
from pathlib import Path

import click

from kclient.blocking.errors import CommandError
from kcore import imports
from kcore.meta.objects import Obj
from kctl.printers import to_json
from kctl.verbs.image_nodes import MB, NODES, Node, load_archive, nodes_of, on_each, pull_image, remove_image
from kctl.verbs.lib.session import Session, Verb, say, warn, with_session
from kctl.verbs.lib.suggestions import AdvisingGroup
from knode.images.reference import parse_reference
from knode.node.errors import ImageError
from kubeling.text.columns import aligned

ARCHIVES = ('.tar', '.tgz', '.gz', '.zst', '.xz', '.bz2')


class ImageCommands(AdvisingGroup):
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
@click.argument('archive', default='-')
@click.option('--name', help='Name for the image, instead of the names in the archive.')
@NODES
def load(session: Session, archive: str, name: str | None, nodes: Sequence[str]) -> int:
    """Load the output of `docker save` or an OCI layout: a file, a directory, or standard input."""
    if archive == '-' and sys.stdin.isatty():
        raise CommandError('name an archive, or pipe one in: docker save app:1 | kctl image load')
    if archive != '-' and not Path(archive).exists() and not archive.endswith(ARCHIVES) and _is_image_name(archive):
        raise CommandError(
            f'there is no file {archive}; for an image of Docker, run `docker save {archive} | kctl image load`'
        )
    return load_archive(archive, name, nodes_of(session, nodes))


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
    try:
        parse_reference(text)
    except ImageError:
        return False
    return True
