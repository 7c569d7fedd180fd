"""The commands of `docker exec NODE`: the image commands of ctr and crictl, and those that write a hosts.toml.

Source: the manuals of ctr and crictl; kind's guide "Local Registry".
"""

import json
import re
import shlex
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Literal

from kclient.blocking.errors import CommandError
from kcore.columns import Columns
from kcore.env import Env
from kcore.meta.objects import Obj
from knode.images.door.registry_settings import hostfiles
from kubeling.build.descriptions import NONE, size_text
from kubeling.build.local import parse_image_name
from kubeling.cluster.compat.docker.containers import KindNode
from kubeling.cluster.compat.docker.refusals import ON_NODE, Unsupported

_HOST_FOLDER = r'/etc/containerd/certs\.d/+(\w[\w.:-]*)'
_HOSTS_FILE = re.compile(rf'{_HOST_FOLDER}/+hosts\.toml')
_HERE_DOCUMENT = re.compile(r"""([^\n]*?)<<\s*['"]?(\w+)['"]?([^\n]*)\n([^$`\\]*\n)\2\s*""")
_WITHOUT_EFFECT = frozenset({'--all-platforms', '--digests', '--local', '--no-unpack', '--sync'})
_WITH_VALUE = frozenset({'-n', '--namespace', '--snapshotter', '--platform', '-o', '--output'})
_IGNORED_KEYS = re.compile(r'^\s*(skip_verify|ca|client|header)\s*=', re.MULTILINE)


@dataclass(frozen=True, slots=True)
class ImageCommand:
    """A command of ctr or crictl for a node's images."""

    verb: Literal['import', 'list', 'pull', 'remove']
    program: str
    images: Sequence[str] = ()
    output: str = 'table'
    """The form of a list: table, json or quiet."""

    @property
    def reads_input(self) -> bool:
        return self.verb == 'import'


@dataclass(frozen=True, slots=True)
class FileCommand:
    """A command for the hosts.toml of a registry."""

    verb: Literal['mkdir', 'read', 'write', 'tee']
    host: str
    text: str | None = None
    """The content of a here-document; None for standard input."""

    @property
    def reads_input(self) -> bool:
        return self.verb in {'write', 'tee'} and self.text is None


def parse(words: Sequence[str]) -> ImageCommand | FileCommand:
    """Recognise a command line. Raises Unsupported."""
    found = _parse(list(words), None)
    if found is None:
        raise Unsupported(f'`{shlex.join(words)[:200]}` on a node', ON_NODE)
    return found


def _parse(words: list[str], text: str | None) -> ImageCommand | FileCommand | None:
    match words:
        case ['sh' | 'bash' | '/bin/sh' | '/bin/bash', '-c', script]:
            return _of_script(script)
        case ['ctr' | 'crictl' as program, *rest]:
            return _image_command(program, rest)
        case ['mkdir', '-p', path]:
            folder = re.fullmatch(f'{_HOST_FOLDER}/?', path)
            return FileCommand('mkdir', folder[1]) if folder else None
    file = _HOSTS_FILE.fullmatch(words[-1]) if words else None
    match words[:-1]:
        case ['cp', '/dev/stdin'] | ['cat', '>'] if file:
            return FileCommand('write', file[1], text)
        case ['tee'] if file:
            return FileCommand('tee', file[1], text)
        case ['cat'] if file:
            return FileCommand('read', file[1])
    return None


def _of_script(script: str) -> ImageCommand | FileCommand | None:
    """Recognise a single command of a shell, which may have a here-document but no expansion."""
    here = _HERE_DOCUMENT.fullmatch(script)
    line = f'{here[1]} {here[3]}' if here else script.strip()
    if re.search(r'[\n$`;&|<()*]', line):
        return None
    try:
        words = shlex.split(line.replace('>', ' > '))
    except ValueError:  # a quotation is not closed
        return None
    return _parse(words, here[4] if here else None)


def _image_command(program: str, arguments: list[str]) -> ImageCommand | None:
    words = []
    output = 'table'
    rest = iter(arguments)
    for word in rest:
        name, equals, value = word.partition('=')
        if name in _WITH_VALUE and not equals:
            value = next(rest, '')
        if name in {'-q', '--quiet'}:
            output = 'quiet'
        elif name in {'-o', '--output'}:
            output = value
        elif name not in _WITH_VALUE | _WITHOUT_EFFECT:
            words.append(word)
    if output not in {'table', 'json', 'quiet'} or any(re.match('-.|>', word) for word in words):
        return None
    match [program, *words]:
        case ['ctr', 'images' | 'image' | 'i', 'import', '-' | '/dev/stdin']:
            return ImageCommand('import', program)
        case [_, 'images' | 'image' | 'i', 'ls' | 'list']:
            return ImageCommand('list', program, (), output)
        case ['crictl', 'images' | 'image' | 'img', *images]:
            return ImageCommand('list', program, images, output)
        case ['ctr', 'images' | 'image' | 'i', 'pull', image] | ['crictl', 'pull', image]:
            return ImageCommand('pull', program, [image])
        case ['ctr', 'images' | 'image' | 'i', 'rm' | 'remove', *images] | ['crictl', 'rmi', *images] if images:
            return ImageCommand('remove', program, images)
    return None


def listing(command: ImageCommand, images: Sequence[Obj]) -> list[str]:
    """The lines in which ctr or crictl list images. images: as a node's `/images` has them."""
    for text in command.images:
        images = [image for image in images if _has_name(image, text)]
    if command.program == 'ctr':
        rows = [(name, size_text(one['size_bytes'])) for one in images for name in (*one['tags'], *one['digests'])]
        return [name for name, _ in rows] if command.output == 'quiet' else Columns().format([('REF', 'SIZE'), *rows])
    if command.output == 'quiet':
        return [image['id'] for image in images]
    if command.output == 'json':
        items = [
            {'id': one['id'], 'repoTags': one['tags'], 'repoDigests': one['digests'], 'size': str(one['size_bytes'])}
            for one in images
        ]
        return [json.dumps({'images': items}, indent=2)]
    table = [('IMAGE', 'TAG', 'IMAGE ID', 'SIZE')]
    for image in images:
        for name in image['tags'] or [f'{NONE}:{NONE}']:
            repository, _, tag = name.rpartition(':')
            table.append((repository, tag, image['id'].removeprefix('sha256:')[:13], size_text(image['size_bytes'])))
    return Columns().format(table)


def _has_name(image: Obj, text: str) -> bool:
    wanted = parse_image_name(text)
    if ':' in text.rpartition('/')[2]:
        return wanted.key in (*image['tags'], *image['digests'])
    return any(tag.rpartition(':')[0] == wanted.name for tag in image['tags'])


def apply(command: FileCommand, node: KindNode, read: Callable[[], str], warn: Callable[[str], None], env: Env) -> str:
    """Carry out a command, and return its output. read: returns standard input. Raises CommandError, OSError."""
    file = node.layout.data / f'node-{node.number}' / hostfiles.FOLDER / command.host / hostfiles.FILE
    if command.verb == 'read':
        return env.disk.read(file).decode(errors='replace')
    env.disk.mkdir(file.parent)
    if command.verb == 'mkdir':
        return ''
    try:
        text = read() if command.text is None else command.text
        hostfiles.mirrors_in(text)
        env.disk.replace(file, text.encode())
    except ValueError as e:
        raise CommandError(f'the hosts.toml for {command.host} is not valid: {e}') from None
    for key in sorted(set(_IGNORED_KEYS.findall(text))):
        warn(f'WARNING: {key} in hosts.toml has no effect; see `kctl help images` for certificates and credentials.')
    return text if command.verb == 'tee' else ''
