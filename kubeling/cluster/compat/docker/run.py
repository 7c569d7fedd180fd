"""Translates the flags of `docker run`, which starts only registries."""

import os
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from kubeling.build.local import parse_image_name
from kubeling.cluster.compat.docker.refusals import AS_POD, ONE_NETWORK, Unsupported
from kubeling.cluster.compat.docker.registries import NETWORK, Registry

USUAL_PORT = 5000
_PUBLISHED = re.compile(r'(?:([\d.]+):)?(\d{1,5}):(\d{1,5})(?:/tcp)?', re.ASCII)
_VOLUME = re.compile(r'([./][^:]*):/var/lib/registry/?(?::(?:rw|z|Z))?')


@dataclass(frozen=True, slots=True)
class RunFlags:
    """The command line of `docker run`. words: the image and its arguments, after any unknown flags."""

    words: Sequence[str]
    name: str
    detach: bool
    rm: bool
    publish: Sequence[str]
    network: str
    env: Sequence[str]
    volume: Sequence[str]


def registry_of(flags: RunFlags, warn: Callable[[str], None]) -> Registry:
    """The registry that a command line asks for. Raises CommandError."""
    image = flags.words[0]
    if image.startswith('-'):
        raise Unsupported(f'`docker run {image.partition("=")[0]}`, and starts only registries', AS_POD)
    if parse_image_name(image).repository.rpartition('/')[2] != 'registry':
        raise Unsupported(f'`docker run {image}`, and starts only registries', AS_POD)
    if len(flags.words) > 1 or not flags.detach:
        raise Unsupported('a registry with arguments or in the foreground', 'use `docker run -d -p PORT:5000 registry`')
    if flags.network not in {'bridge', 'default', NETWORK}:
        raise Unsupported(f'the network {flags.network}', ONE_NETWORK)
    inner_port = _inner_port(flags.env)
    port = _port(flags.publish, inner_port, warn)
    return Registry(flags.name or f'registry-{port}', image, port, inner_port, _directory(flags.volume), flags.rm)


def _inner_port(variables: Sequence[str]) -> int:
    port = USUAL_PORT
    for text in variables:
        address = re.fullmatch(r'REGISTRY_HTTP_ADDR=(?:0\.0\.0\.0)?:([0-9]{1,5})', text)
        if address:
            port = int(address[1])
        elif text != 'REGISTRY_STORAGE_DELETE_ENABLED=true':
            raise Unsupported(f'a registry with {text.partition("=")[0]}', AS_POD)
    return port


def _port(published: Sequence[str], inner_port: int, warn: Callable[[str], None]) -> int:
    found = _PUBLISHED.fullmatch(' '.join(published))
    if not found or int(found[3]) != inner_port or not all(0 < int(port) < 65536 for port in found.group(2, 3)):
        ports = f'-p {" -p ".join(published)}' if published else 'no -p'
        raise Unsupported(f'a registry with {ports}', f'publish one port, as in `-p 5001:{inner_port}`')
    if found[1] not in {None, '127.0.0.1'}:
        warn(f'WARNING: the registry listens on localhost, and not on {found[1]}.')
    return int(found[2])


def _directory(volumes: Sequence[str]) -> str:
    if not volumes:
        return ''
    found = _VOLUME.fullmatch(' '.join(volumes))
    if not found:
        raise Unsupported(f'a registry with -v {" -v ".join(volumes)}', 'it takes `-v /DIRECTORY:/var/lib/registry`')
    if os.path.isdir(os.path.join(found[1], 'docker', 'registry')):
        raise Unsupported(f"the files of Docker's registry in {found[1]}", 'push their images to an empty registry')
    return os.path.abspath(found[1])
