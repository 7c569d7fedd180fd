"""The image options of `kctl cluster up`, `kctl cluster server` and `kctl agent`."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable, Sequence
from typing import Any, TypeVar

import click

from kubeling.cluster.settings.layout import ClusterError

Command = TypeVar('Command', bound=Callable[..., Any])
SOURCES = frozenset(('registry', 'catalogue'))
PORT_MAX = 65535
_HOST = r'(?:[A-Za-z0-9][A-Za-z0-9.-]*|\[[0-9a-fA-F:]+\])(?::(\d{1,5}))?'


def image_options(command: Command) -> Command:
    """Adds `image_sources`, `registry_mirrors` and `insecure_registries`. Each is None if it is not given."""
    options = (
        click.option(
            '--insecure-registry',
            'insecure_registries',
            metavar='HOST[:PORT]|CIDR',
            multiple=True,
            callback=_hosts_or_networks,
            help='A registry with any certificate or no TLS; may be repeated.',
        ),
        click.option(
            '--registry-mirror',
            'registry_mirrors',
            metavar='[REGISTRY=]URL',
            multiple=True,
            callback=_matching(rf'(?:{_HOST}=)?https?://{_HOST}(?:/[\w./-]*)?'),
            help='A mirror to try before REGISTRY (docker.io); may be repeated.',
        ),
        click.option(
            '--image-sources',
            envvar='KUBELING_IMAGE_SOURCES',
            help='Where images come from, in order: registry, catalogue (stand-ins). Default: registry,catalogue.',
        ),
    )
    for option in options:
        command = option(command)
    return command


def registry_options(command: Command) -> Command:
    """Adds `registry` and `registry_port`. Each is None if it is not given."""
    served = click.option(
        '--registry/--no-registry',
        default=None,
        help='Serve a registry on localhost for your own images. A new cluster does not.',
    )
    port = click.option(
        '--registry-port',
        type=click.IntRange(1024, PORT_MAX),
        metavar='PORT',
        help='Port of that registry (PORT_BASE+15); implies --registry.',
    )
    return served(port(command))


def _matching(pattern: str) -> Callable[[click.Context, click.Parameter, Sequence[str]], tuple[str, ...] | None]:
    def check(_: click.Context, option: click.Parameter, values: Sequence[str]) -> tuple[str, ...] | None:
        given = tuple(filter(None, values))  # an empty value clears a saved list
        for value in given:
            match = re.fullmatch(pattern, value)
            if match is None or any(int(port) > PORT_MAX for port in match.groups('0')):
                raise click.BadParameter(f'{value!r} is not {option.metavar}')
        return given if values else None

    return check


def _hosts_or_networks(ctx: click.Context, option: click.Parameter, values: Sequence[str]) -> tuple[str, ...] | None:
    _matching(_HOST)(ctx, option, [value for value in values if not _is_network(value)])
    return tuple(filter(None, values)) if values else None


def _is_network(text: str) -> bool:
    try:
        ipaddress.ip_network(text, strict=False)
    except ValueError:
        return False
    return '/' in text


def parse_sources(text: str) -> tuple[str, ...]:
    """Parse the value of `--image-sources`. Raises ClusterError."""
    found = tuple(part.strip() for part in text.split(','))
    if not set(found) <= SOURCES or len(set(found)) != len(found):
        raise ClusterError(f'--image-sources must be registry, catalogue or both with a comma between, not {text!r}.')
    return found


def node_flags(sources: Sequence[str], mirrors: Sequence[str], insecure: Sequence[str]) -> dict[str, str]:
    """The image options as flags of a node agent."""
    urls: dict[str, list[str]] = {}
    for mirror in mirrors:
        registry, _, url = mirror.rpartition('=')
        urls.setdefault(registry or 'docker.io', []).append(url)
    flags = {
        'image-sources': sources,
        'registry-mirrors': [f'{registry}={" ".join(ordered)}' for registry, ordered in urls.items()],
        'insecure-registries': insecure,
    }
    return {name: ','.join(values) for name, values in flags.items() if values}
