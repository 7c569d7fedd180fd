"""Loads, pulls and removes images on the nodes of a cluster, for the commands of `kctl image` and `kctl kind`."""

import json
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import click

from kclient.blocking.errors import CommandError, Unreachable
from kclient.blocking.http import Http
from kclient.errors import ApiError
from kcore.env import RealClock
from kcore.escaping import raw
from kcore.meta.gvk import checked_segment
from kcore.meta.objects import Obj
from kctl.verbs.lib.session import Session, say, warn
from knode.images.archive import ArchivedImage, open_archive
from knode.images.reference import parse_reference
from knode.images.registry.manifests import best_for_platform
from knode.node.errors import ImageError, os_text

MB = 1_000_000
TERMINAL_PERIOD_S = 0.1
LOG_PERIOD_S = 2.0
NODES = click.option('--node', 'nodes', multiple=True, help='Only this node; may be repeated. Default: all nodes.')


@dataclass(frozen=True, slots=True)
class Node:
    """A node whose `/images` routes are reached through the API server."""

    http: Http
    name: str
    architecture: str

    @property
    def path(self) -> str:
        return f'/api/v1/nodes/{self.name}/proxy/images'


def load_archive(archive: str, name: str | None, targets: Sequence[Node]) -> int:
    """Load the images of an archive, and return the exit code. Raises CommandError."""
    try:
        with open_archive(sys.stdin.buffer if archive == '-' else Path(archive)) as images:
            return max(on_each(targets, partial(_load, platforms)) for platforms in _by_name(images, name))
    except ImageError as e:
        raise CommandError(f'{"standard input" if archive == "-" else archive}: {e}') from None
    except OSError as e:
        raise CommandError(os_text(e)) from None


def nodes_of(session: Session, names: Sequence[str]) -> list[Node]:
    http = session.http
    named = [http.get(f'/api/v1/nodes/{checked_segment(name, "node name")}') for name in names]
    found = named or http.get('/api/v1/nodes')['items']
    if not found:
        raise CommandError('the cluster has no nodes')
    return [Node(http, n['metadata']['name'], n['status'].get('nodeInfo', {}).get('architecture', '')) for n in found]


def on_each(nodes: Sequence[Node], action: Callable[[Node], None]) -> int:
    """Act on one node after another, so that a shared store gets each layer once. Returns the exit code."""
    code = 0
    for node in nodes:
        try:
            action(node)
        except (ImageError, ApiError, Unreachable) as e:
            warn(f'error: {node.name}: {e}')
            code = 1
    return code


def _by_name(images: Sequence[ArchivedImage], name: str | None) -> list[list[ArchivedImage]]:
    """Group the images of an archive by their full names. Each group has the platforms of one image."""
    if name:
        distinct = {(image.platform, image.digest or image.config_text) for image in images}
        if len(distinct) > len({platform for platform, _ in distinct}):
            raise ImageError('--name needs an archive with a single image')
        images = [replace(image, names=(name,)) for image in images]
    groups: dict[tuple[str, ...], list[ArchivedImage]] = {}
    for image in images:
        names = tuple(str(parse_reference(text)) for text in image.names)
        groups.setdefault(names, []).append(replace(image, names=names))
    if groups.pop((), None):
        if not groups:
            raise ImageError('the image has no name; give it one with --name')
        warn('Warning: images without a name are skipped')
    if any(text.endswith(':latest') for names in groups for text in names):
        warn('Warning: pods pull a :latest image from its registry unless imagePullPolicy is IfNotPresent or Never')
    return list(groups.values())


def load_images(images: Sequence[ArchivedImage], targets: Sequence[Node], report: Callable[[str], None] = say) -> int:
    """Load images that have their names, and return the exit code. Raises ImageError."""
    return max(on_each(targets, partial(_load, platforms, report=report)) for platforms in _by_name(images, None))


def _load(platforms: Sequence[ArchivedImage], node: Node, report: Callable[[str], None] = say) -> None:
    try:
        image = best_for_platform(((image.platform, image) for image in platforms), node.architecture)
    except ImageError:
        if len(platforms) > 1:
            raise
        [image] = platforms
        warn(f'Warning: {image.names[0]} says that it is for {image.platform}; {node.name} is {node.architecture}')
    missing = node.http.call('POST', f'{node.path}/missing', body=image.config_text)['missing']
    layers = [layer for index, layer in enumerate(image.layers) if index in missing]
    upload = {
        'config': image.config_text.decode(),
        'names': image.names,
        'digest': image.digest,
        'sizes': [layer.size for layer in image.layers],
        'sent': missing,
    }
    header = json.dumps(upload).encode()
    progress = _Progress(f'{node.name}: {image.names[0]}')

    def body() -> Iterator[bytes]:
        yield header
        sent = 0
        total = sum(layer.size for layer in layers)
        for chunk in (chunk for layer in layers for chunk in layer.chunks()):
            yield chunk
            sent += len(chunk)
            progress.show(f'{sent // MB} of {total // MB} MB sent')

    progress.follow(node.http.lines(f'{node.path}/load', {'header': len(header)}, body=body()))
    report(f'{node.name}: loaded {", ".join(image.names)} ({len(layers)} of {len(image.layers)} layers sent)')


def pull_image(image: str, node: Node) -> None:
    _Progress(f'{node.name}: {image}').follow(node.http.lines(f'{node.path}/pull', {'image': image}, body=b''))
    say(f'{node.name}: pulled {image}')


def remove_image(image: str, nodes: Sequence[Node]) -> int:
    holders = []

    def check(node: Node) -> None:
        try:
            node.http.call('DELETE', node.path, {'image': image, 'dryRun': True})
            holders.append(node)
        except ApiError as e:
            if e.code != 404:
                raise

    def remove(node: Node) -> None:
        say(f'{node.name}: {node.http.call("DELETE", node.path, {"image": image})["result"]} {image}')

    if on_each(nodes, check):
        return 1
    if not holders:
        warn(f'error: image "{image}" not found')
        return 1
    return on_each(holders, remove)


class _Progress:
    """Progress on standard error. A terminal gets one line that is overwritten, a log a line every few seconds."""

    def __init__(self, title: str) -> None:
        self._title = title
        self._clock = RealClock()
        self._terminal = sys.stderr.isatty()
        self._shown_s = self._clock.monotonic()
        self._text = ''

    def show(self, text: str) -> None:
        now = self._clock.monotonic()
        if text != self._text and now - self._shown_s >= (TERMINAL_PERIOD_S if self._terminal else LOG_PERIOD_S):
            self._shown_s = now
            self._text = text
            print(f'{self._title}: {text}', end='', file=sys.stderr)
            with raw():
                print(end='\x1b[K\r' if self._terminal else '\n', file=sys.stderr, flush=True)

    def follow(self, lines: Iterable[bytes]) -> None:
        """Show a node's progress to the end. Raises ImageError if it reports a failure."""
        message: Obj = {}
        try:
            for message in map(json.loads, lines):
                if 'progress' in message:
                    self.show(message['progress'])
        finally:
            if self._terminal:
                with raw():
                    print('\x1b[K', end='', file=sys.stderr, flush=True)
        if 'id' not in message:
            raise ImageError(message.get('error', 'the node closed the connection'))
