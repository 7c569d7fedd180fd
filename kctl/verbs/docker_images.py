"""Docker's verbs for local images whose names `kctl image` has for the images on nodes."""

import asyncio
import json
import sys
from collections.abc import Iterable, Sequence
from pathlib import Path

import click

from kclient.blocking.errors import CommandError
from kctl.verbs.image_local import NAMES, PLATFORM_VARIABLE, QUIET, for_each, local_images
from kctl.verbs.lib.questions import confirm
from kctl.verbs.lib.session import Verb, say
from knode.images.registry.manifests import decode_document
from kubeling.build import descriptions
from kubeling.build.images import list_images
from kubeling.build.local import parse_image_name, short_image_name
from kubeling.text import formats

FILTER = click.option('-f', '--filter', 'filters', multiple=True, metavar='KEY=VALUE', help='Show only what matches.')
TABLE = click.option('--format', 'template', default='', help='A Go template, `table TEMPLATE`, or json.')
FORCE = click.option('-f', '--force', is_flag=True, help='Remove it even if it is in use, and ignore a missing one.')
ONLY_IDS = '{{.ID}}'


def say_lines(lines: Iterable[str]) -> None:
    for line in lines:
        say(line)


@click.command(cls=Verb)
@click.argument('pattern', default='')
@click.option('-a', '--all', is_flag=True, hidden=True, expose_value=False)
@click.option('--no-trunc', is_flag=True, help='Show whole ids.')
@FILTER
@TABLE
@QUIET
def ls(pattern: str, filters: Sequence[str], template: str, *, no_trunc: bool, quiet: bool) -> None:
    """List the local images."""
    with local_images() as images:
        found = descriptions.selected(
            list_images(images.cache), [*filters, f'reference={pattern}'] if pattern else filters
        )
        rows = descriptions.rows(found, images.cache.env.clock.wall(), full_ids=no_trunc)
    say_lines(formats.listed(rows, descriptions.HEADINGS, ONLY_IDS if quiet else template))


@click.command(cls=Verb)
@click.argument('name')
@click.option('--platform', default='', envvar=PLATFORM_VARIABLE, help="The platform. Default: this machine's.")
@QUIET
def pull(name: str, platform: str, *, quiet: bool) -> None:
    """Pull an image from its registry or a mirror."""
    source = parse_image_name(name)
    with local_images(quiet=quiet) as images:
        image, is_new = images.pull(source, platform)
    if not quiet:
        status = 'Downloaded newer image' if is_new else 'Image is up to date'
        say(f'Digest: {image.pulled_as}\nStatus: {status} for {short_image_name(source.key)}')
    say(str(source))


@click.command(cls=Verb)
@click.option('-i', '--input', 'file', metavar='FILE', help='The archive. Default: standard input.')
@click.option('-q', '--quiet', is_flag=True, hidden=True, expose_value=False)
def load(file: str | None) -> None:
    """Add the images of an archive to the local ones."""
    if not file and sys.stdin.isatty():
        raise CommandError('name an archive with -i, or pipe one in')
    with local_images() as images:
        for name, image in images.load(Path(file) if file else sys.stdin.buffer):
            say(f'Loaded image: {short_image_name(str(name))}' if name else f'Loaded image ID: {image.id}')


@click.command(cls=Verb)
@NAMES
@FORCE
def rm(names: Sequence[str], *, force: bool) -> int:
    """Remove local images. Their layers stay in the builder's cache."""
    with local_images() as images:
        return for_each(names, lambda name: say_lines(images.remove(name, force=force)), missing_ok=force)[1]


@click.command(cls=Verb)
@click.option('-a', '--all', 'all_', is_flag=True, help='Remove those with names too.')
@click.option('-f', '--force', is_flag=True, help='Do not ask.')
def prune(*, all_: bool, force: bool) -> None:
    """Remove the local images that have no name. `kctl image prune` frees their space."""
    if not force:
        confirm('Remove the images?', '--force')
    with local_images() as images:
        for image_id in sorted({image.id for name, image in list_images(images.cache) if all_ or not name}):
            say_lines(images.remove(image_id, force=True))


@click.command(cls=Verb)
@click.argument('name')
def inspect_manifest(name: str) -> None:
    """Print the manifest or the index that a registry has."""
    with local_images() as images:
        say(
            json.dumps(
                decode_document(asyncio.run(images.remote.manifest(parse_image_name(name))), 'manifest'), indent='\t'
            )
        )
