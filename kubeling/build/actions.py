"""Turns the instructions that change files (COPY, ADD, RUN) into steps, and refuses what is not supported.

Source: convert_copy.go, convert_runmount.go and convert_secrets.go in BuildKit's frontend/dockerfile/dockerfile2llb.
"""

import csv
import posixpath
import re
from collections.abc import Callable, Collection
from dataclasses import dataclass, replace
from typing import cast

from kubeling.build import modes
from kubeling.build.budget import ENTRY, OBJECT, Budget
from kubeling.build.dockerfile import Heredoc, Instruction
from kubeling.build.errors import BuildError
from kubeling.build.platforms import Platform
from kubeling.build.steps import Context, Copy, Download, Files, Inline, Mount, Network, Run, Stage
from kubeling.build.words import expand

SCRIPTS = '/dev/pipes'
"""The directory in which RUN finds a here-document that is a program."""
PATH_CHARS_MAX = 4096
"""The longest path, as in the kernel. It also bounds the value of --chmod, which is read again for each file."""
_OWNER = ('uid', 'gid', 'mode')
MOUNT_KEYS = {
    'bind': ('from', 'source'),
    'cache': ('from', 'source', 'id', 'sharing', *_OWNER),
    'tmpfs': ('size',),
    'secret': ('source', 'id', 'required', 'env', *_OWNER),
    'ssh': ('id', 'required', *_OWNER),
}
"""The keys of each type of mount, besides `type`, `target`, `ro` and `rw`."""
_ALIASES = {'src': 'source', 'dst': 'target', 'destination': 'target', 'readonly': 'ro', 'readwrite': 'rw'}
_URL = re.compile(r'https?://')
_GIT = re.compile(r'git://|ssh://|git@[\w.-]+:|https?://[^#?]*\.git(?:[#?]|$)')
_SIZE = re.compile(r'(\d{1,15}(?:\.\d+)?) ?([kmgt]?)i?b?', re.IGNORECASE | re.ASCII)


@dataclass(frozen=True, slots=True)
class Scope:
    """An instruction, with the stage, sources and secrets that its arguments can refer to."""

    instruction: Instruction
    stage: Stage
    origin: Callable[[str], Stage | Context]
    """Resolves the value of `from`. The empty name is the build's context."""
    secrets: Collection[str]
    budget: Budget

    def word(self, text: str) -> str:
        return expand(text, self.stage.variables, self.budget, self.instruction.escape)

    def path(self, text: str) -> str:
        """The absolute form of a path that may be relative to the working directory."""
        joined = posixpath.join('/', self.stage.config.get('WorkingDir', ''), text)
        self.budget.spend(len(joined))
        return _short('/' + posixpath.normpath(joined).lstrip('/'))

    def command(self, arguments: tuple[str, ...]) -> list[str]:
        shell = () if self.instruction.is_json else self.stage.config.get('Shell') or ('/bin/sh', '-c')
        return [*shell, *arguments]


def copy(scope: Scope) -> Copy:
    """Plan a COPY or ADD instruction. Raises BuildError."""
    instruction = scope.instruction
    *words, last = instruction.arguments
    heredocs = {heredoc.word: heredoc for heredoc in reversed(instruction.heredocs)}
    if last in heredocs:
        raise BuildError('a here-document cannot be the destination')
    flags_size = sum(ENTRY + len(value) for values in instruction.flags.values() for value in values)
    scope.budget.spend(len(words) * (OBJECT + flags_size))
    sources = tuple(_inline(scope, heredocs[word]) if word in heredocs else _source(scope, word) for word in words)
    if instruction.flag('checksum') and [type(source) for source in sources] != [Download]:
        raise BuildError('--checksum needs a single source, which is a URL')
    destination = scope.word(last)
    chmod = _short(scope.word(instruction.flag('chmod')))
    modes.changed(0, chmod)
    slash = '/' if posixpath.basename(destination) in {'', '.'} else ''
    return Copy(sources, scope.path(destination).rstrip(slash) + slash, scope.word(instruction.flag('chown')), chmod)


def _short(text: str) -> str:
    if len(text) > PATH_CHARS_MAX:
        raise BuildError(f'{text[:40]}... has more than {PATH_CHARS_MAX} characters')
    return text


def _inline(scope: Scope, heredoc: Heredoc) -> Inline:
    scope.budget.spend(len(heredoc.raw))
    if not heredoc.expands:
        return Inline(heredoc.name, heredoc.text)
    return Inline(heredoc.name, expand(heredoc.text, scope.stage.variables, scope.budget, quotes=False))


def _source(scope: Scope, word: str) -> Files | Download:
    instruction = scope.instruction
    source = scope.word(word)
    is_add = instruction.name == 'ADD'
    if _GIT.match(source):
        raise BuildError('a Git repository as a source is not supported; clone it with RUN')
    if _URL.match(source):
        if not is_add:
            raise BuildError('COPY takes no URL; use ADD')
        checksum = scope.word(instruction.flag('checksum'))
        if checksum and not re.fullmatch(r'sha256:[0-9a-f]{64}', checksum):
            raise BuildError('--checksum must be sha256: and 64 hexadecimal digits')
        return Download(source, checksum, instruction.flag('unpack') == 'true')
    return Files(
        scope.origin(instruction.flag('from')),
        _short(source),
        tuple(instruction.flags.get('exclude', ())),
        parents=instruction.flag('parents') == 'true',
        unpack=is_add and instruction.flag('unpack') != 'false',
    )


def run(scope: Scope) -> Run:
    """Plan a RUN instruction. Raises BuildError."""
    instruction = scope.instruction
    config = scope.stage.config
    if 'device' in instruction.flags:
        raise BuildError('RUN --device is not supported')
    security = instruction.flag('security', 'sandbox')
    if security != 'sandbox':
        raise BuildError(f'RUN --security={security} is not supported')
    network = instruction.flag('network', 'default')
    if network not in {'default', 'host', 'none'}:
        raise BuildError('--network must be default, host or none')
    arguments = instruction.arguments
    script = None
    if instruction.heredocs:
        first = instruction.heredocs[0]
        if arguments != (first.word,):
            arguments = (instruction.with_heredocs(arguments[0]),)
        elif first.text.startswith('#!'):
            script = Inline(re.sub(r'[^\w-]', '_', first.name), first.text)
            arguments = (f'{SCRIPTS}/{script.name}',)
        else:
            arguments = (first.text,)
    mounts = tuple(_mount(scope, text) for text in instruction.flags.get('mount', ()))
    argv = tuple(scope.command(arguments))
    user = config.get('User', '')
    platform = str(Platform.from_document(scope.stage.document))
    return Run(
        argv, dict(scope.stage.variables), user, scope.path('.'), mounts, cast('Network', network), script, platform
    )


def parse_key_values(text: str) -> dict[str, str]:
    """The pairs of `key=value,key=value`. A key without a value is true. Raises BuildError."""
    try:
        parts = [field.partition('=') for field in next(csv.reader([text]), [])]
    except csv.Error as e:
        raise BuildError(f'{text[:80]} is not a list of KEY=VALUE: {e}') from None
    return {_ALIASES.get(key.lower(), key.lower()): value if equals else 'true' for key, equals, value in parts}


def _mount(scope: Scope, text: str) -> Mount:
    scope.budget.spend(OBJECT)
    given = {key: value if key == 'from' else scope.word(value) for key, value in parse_key_values(text).items()}
    kind = given.pop('type', 'bind').lower()
    if kind not in MOUNT_KEYS:
        raise BuildError(f'a mount of type {kind} is not supported, only {", ".join(MOUNT_KEYS)}')
    unknown = sorted(given.keys() - {'target', 'ro', 'rw', *MOUNT_KEYS[kind]})
    if unknown:
        raise BuildError(f'a mount of type {kind} has no option {unknown[0]}')
    target = given.get('target', '')
    read_only = not is_true(given, 'rw') if 'rw' in given else is_true(given, 'ro', kind == 'bind')
    mount = Mount(
        kind,
        target and scope.path(target),
        read_only,
        uid=_number(given, 'uid', '0', 10),
        gid=_number(given, 'gid', '0', 10),
        mode=_number(given, 'mode', '400' if kind == 'secret' else '755', 8),
    )
    if kind == 'secret':
        return _secret(scope, mount, given)
    if kind == 'ssh':
        if is_true(given, 'required'):
            raise BuildError('a required mount of type ssh is not supported; pass a key with --secret')
        return mount
    if mount.target in {'', '/'}:
        raise BuildError('a mount needs a target other than /')
    if kind == 'tmpfs':
        return replace(mount, size_bytes=_size_bytes(given.get('size', '0')))
    sharing = given.get('sharing', 'shared').lower()
    if sharing not in {'shared', 'private', 'locked'}:
        raise BuildError('sharing must be shared, private or locked')
    if kind == 'bind' or given.get('from'):
        files = Files(scope.origin(given.get('from', '')), _short(given.get('source', '/')), wildcards=False)
        mount = replace(mount, files=files)
    return replace(mount, id=given.get('id') or posixpath.normpath(target), locked=sharing != 'shared')


def _size_bytes(text: str) -> int:
    size = _SIZE.fullmatch(text)
    if not size:
        raise BuildError(f'size={text[:80]} is not a size such as 64m')
    return int(float(size[1]) * 1024 ** ' kmgt'.index(size[2].lower() or ' '))


def _secret(scope: Scope, mount: Mount, given: dict[str, str]) -> Mount:
    name = given.get('source') or given.get('id') or posixpath.basename(mount.target)
    if not name:
        raise BuildError('a secret needs an id or a target')
    if is_true(given, 'required') and name not in scope.secrets:
        raise BuildError(f'the secret {name} is required; pass --secret id={name},src=FILE')
    target = mount.target or ('' if 'env' in given else f'/run/secrets/{posixpath.basename(name)}')
    return replace(mount, id=name, target=target, read_only=True, variable=given.get('env', ''))


def is_true(given: dict[str, str], key: str, default: bool = False) -> bool:
    """The value of a boolean key in a parsed `key=value` list. Raises BuildError."""
    value = given.get(key, str(default)).lower()
    if value not in {'1', 't', 'true', '0', 'f', 'false'}:
        raise BuildError(f'{key} must be true or false')
    return value[0] in '1t'


def _number(given: dict[str, str], key: str, default: str, base: int) -> int:
    text = given.get(key, default)
    if not re.fullmatch(r'[0-7]{1,5}' if base == 8 else r'[0-9]{1,9}', text):
        raise BuildError(f'{key}={text} is not {"an octal" if base == 8 else "a"} number')
    return int(text, base)
