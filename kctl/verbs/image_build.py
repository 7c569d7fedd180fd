"""`kctl image build` and `kctl image prune`. The builder is `kctl.builder`. The flags are Docker's."""

from __future__ import annotations

import asyncio
import ipaddress
import os
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import click

from kcore.contracts import registry
from kcore.env import Env
from kctl.builder import build as builds
from kctl.builder import dockerfile, images
from kctl.builder.actions import fields
from kctl.builder.cache import MB
from kctl.builder.errors import BuildError, at
from kctl.builder.inputs import ARCHIVE, Registries
from kctl.builder.patterns import Patterns
from kctl.builder.plan import Request, plan
from kctl.builder.progress import Progress
from kctl.builder.running import Surroundings
from kctl.builder.steps import Context
from kctl.errors import CliError, Refused, Unreachable
from kctl.verbs.image import NODES, Node, load_images, nodes_of
from kctl.verbs.lib.session import Session, Verb, say, warn, with_session
from knode.images.reference import DOCKER_HUB, Reference, parse
from knode.images.registry.manifests import architecture_of

SECRET_BYTES_MAX = 500 << 10
PROXIES = ('http_proxy', 'https_proxy', 'ftp_proxy', 'no_proxy', 'all_proxy')
"""Build arguments that every RUN gets without an ARG."""
ALWAYS_IGNORED = '**/.kubeling'
"""A cluster's data directory, with its keys, often lies in the project's directory."""
OUTPUTS = ('oci', 'docker', 'local', 'registry')


@click.command('build', cls=Verb)
@with_session
@click.argument('directory')
@click.option('-t', '--tag', 'tags', multiple=True, metavar='NAME', help='Name of the image; may be repeated.')
@click.option('-f', '--file', help='The Dockerfile, or - for standard input. Default: the one in DIRECTORY.')
@click.option('--target', default='', metavar='STAGE', help='Build this stage instead of the last.')
@click.option('--build-arg', multiple=True, metavar='NAME[=VALUE]', help='Value of an ARG; may be repeated.')
@click.option('--label', multiple=True, metavar='NAME=VALUE', help='Label of the image; may be repeated.')
@click.option('--secret', multiple=True, metavar='id=ID[,src=FILE|,env=NAME]', help='A secret; may be repeated.')
@click.option(
    '--build-context', multiple=True, metavar='NAME=SOURCE',
    help='A directory, docker-image://IMAGE or oci-layout://PATH for FROM and --from; may be repeated.',
)  # fmt: skip
@click.option('--platform', default='', metavar='linux/ARCH', help="Platform of the image. Default: this machine's.")
@click.option('--network', type=click.Choice(['default', 'host', 'none']), help="RUN has the machine's, or none.")
@click.option('--add-host', multiple=True, metavar='NAME=ADDRESS', help='Entry of /etc/hosts; may be repeated.')
@click.option('--no-cache', is_flag=True, help='Run every step again.')
@click.option('--pull', is_flag=True, help='Ask the registry for base images that the cache has too.')
@click.option('--registry-mirror', multiple=True, metavar='[REGISTRY=]URL', help='A mirror to try first.')
@click.option('--insecure-registry', multiple=True, metavar='HOST[:PORT]', help='A registry that uses plain HTTP.')
@click.option(
    '-o', '--output', multiple=True, metavar='type=TYPE,dest=PATH',
    help='Write an archive (oci, docker; dest may be -) or the files (local); may be repeated.',
)  # fmt: skip
@click.option('--push', is_flag=True, help='Push the image to the registry in its name.')
@click.option('--load/--no-load', default=None, help='Load it into the nodes. Default: unless it is pushed or written.')
@NODES
@click.option('--iidfile', metavar='FILE', help="Write the image's id to this file.")
@click.option('-q', '--quiet', is_flag=True, help="Print only the image's id.")
@click.option('--progress', type=click.Choice(['auto', 'plain', 'tty', 'quiet']), hidden=True)
def build(session: Session, directory: str, **flags: Any) -> int:
    """Build an image from a Dockerfile and the files in DIRECTORY, and load it into the nodes."""
    env, quiet, file = Env.real(), flags['quiet'] or flags['progress'] == 'quiet', ''
    try:
        with at(0):
            file = _find_dockerfile(directory, flags['file'])
            instructions = dockerfile.parse(_read_text(file))
            options, request = _options(flags), _request(directory, file, flags)
            delivery = _Delivery.of(session, flags, quiet=quiet)
            progress = Progress(env.clock, quiet=quiet, secrets=options.around.secrets.values())
            with builds.builder(env, options, progress) as builder:
                image = builder.build(plan(instructions, request, builder.inputs.image))
                progress.say(f'built {", ".join(map(str, delivery.names)) or "an image without a name"}: {image.id}')
                code = delivery.deliver(builder, image, progress)
            if flags['iidfile']:
                with Path(flags['iidfile']).open('w') as out:
                    out.write(image.id)
    except BuildError as e:
        place = f'{"standard input" if file == "-" else file}:{e.line}: ' if e.line else ''
        advice = '\n`kctl image prune` empties the cache of the builder.' if 'no space left' in str(e) else ''
        raise CliError(f'{place}{e}{advice}') from None
    if quiet and not delivery.uses_standard_output:
        say(image.id)
    return code


@click.command('prune', cls=Verb)
def prune() -> None:
    """Empty the cache of `kctl image build`, as soon as no build runs. The images on the nodes stay."""
    freed = builds.prune(Env.real(), lambda: warn('Waiting for a build to end.'))
    say(f'Removed {freed / MB:.1f} MB.')


def _find_dockerfile(directory: str, given: str | None) -> str:
    if not os.path.isdir(directory):
        remote = directory == '-' or '://' in directory or directory.startswith('git@')
        raise BuildError(f'{directory} is not a directory' + '; only a directory can be the context' * remote)
    usual = [os.path.normpath(f'{directory}/{name}') for name in ('Dockerfile', 'dockerfile', 'Containerfile')]
    if not (found := given or next(filter(os.path.exists, usual), '')):
        raise BuildError(f'there is no Dockerfile in {directory}; name one with -f')
    return found


def _read(file: str, most_bytes: int) -> bytes:
    with Path(file).open('rb') if file != '-' else os.fdopen(os.dup(0), 'rb') as opened:
        if len(data := opened.read(most_bytes + 1)) > most_bytes:
            raise BuildError(f'{file} has more than {most_bytes} bytes')
    return data


def _read_text(file: str) -> str:
    return dockerfile.decode(_read(file, dockerfile.BYTES_MAX))


def _context(directory: str, *own_lists: str) -> Context:
    """own_lists: files that take the place of the directory's .dockerignore, if they exist."""
    lists = (*own_lists, f'{directory}/.dockerignore', f'{directory}/.containerignore')
    found = next(filter(os.path.isfile, lists), '')
    lines = [line for line in _read_text(found).split('\n') if not line.startswith('#')] if found else []
    try:
        Patterns(lines)
    except BuildError as e:
        raise BuildError(f'{found}: {e}') from None
    return Context(Path(directory).resolve(), (ALWAYS_IGNORED, *lines))


def _pairs(flag: str, texts: Sequence[str]) -> dict[str, str]:
    if bad := [text for text in texts if text.find('=') < 1]:
        raise BuildError(f'--{flag} {bad[0]} is not NAME=VALUE')
    return dict(text.split('=', 1) for text in texts)


def _arguments(texts: Sequence[str]) -> dict[str, str]:
    """A name without a value takes that of the environment, if there is one."""
    given = [
        text if '=' in text else f'{text}={os.environ[text]}' for text in texts if '=' in text or text in os.environ
    ]
    return _pairs('build-arg', given)


def _request(directory: str, file: str, flags: dict[str, Any]) -> Request:
    named: dict[str, Context | str] = {}
    for name, source in _pairs('build-context', flags['build_context']).items():
        if source.startswith(('docker-image://', ARCHIVE)):
            named[name] = source.removeprefix('docker-image://')
        elif os.path.isdir(source):
            named[name] = _context(source)
        else:
            raise BuildError(f'--build-context {name}: {source} is no directory, docker-image:// or {ARCHIVE}')
    return Request(
        _context(directory, f'{file}.dockerignore'), architecture_of(os.uname().machine), flags['platform'],
        flags['target'], _arguments(flags['build_arg']),
        _pairs('label', [text if '=' in text else f'{text}=' for text in flags['label']]),
        [fields(text)['id'] for text in flags['secret']], named,
    )  # fmt: skip


def _options(flags: dict[str, Any]) -> builds.Options:
    arguments, mirrors = _arguments(flags['build_arg']), dict[str, str]()
    for host, _, url in (mirror.rpartition('=') for mirror in flags['registry_mirror']):
        mirrors[host or DOCKER_HUB] = f'{mirrors.get(host or DOCKER_HUB, "")} {url}'
    proxies = {
        spelled: value
        for name, value in arguments.items()
        for spelled in (name.lower(), name.upper())
        if name.lower() in PROXIES
    }
    epoch = arguments.get('SOURCE_DATE_EPOCH') or os.environ.get('SOURCE_DATE_EPOCH', '')
    if epoch and not (epoch.isdecimal() and len(epoch) <= 10):
        raise BuildError(f'SOURCE_DATE_EPOCH must be a number of seconds, not {epoch!r}')
    secrets, hosts = dict(map(_secret, flags['secret'])), [_host(text) for text in flags['add_host']]
    return builds.Options(
        Registries(mirrors, flags['insecure_registry'], flags['pull']),
        Surroundings(secrets, proxies, hosts, flags['network'] == 'none'),
        flags['no_cache'], datetime.fromtimestamp(int(epoch), UTC) if epoch else None,
    )  # fmt: skip


def _secret(text: str) -> tuple[str, bytes]:
    given = fields(text)
    name, kind = given.get('id', ''), given.get('type', '')
    if not name or given.keys() - {'id', 'type', 'source', 'env'} or kind not in {'', 'file', 'env'}:
        raise BuildError('--secret needs id=ID, and src=FILE or env=NAME')
    source = given.get('env') or given.get('source') or name
    if kind == 'env' or 'env' in given or (not kind and 'source' not in given and name in os.environ):
        if source not in os.environ:
            raise BuildError(f'the variable for the secret {name} is not set')
        return name, os.fsencode(os.environ[source])
    return name, _read(os.path.expanduser(source), SECRET_BYTES_MAX)


def _host(text: str) -> str:
    name, _, address = text.partition('=' if '=' in text else ':')
    try:
        return f'{ipaddress.ip_address(address.strip("[]"))}\t{name}'
    except ValueError:
        raise BuildError(f'--add-host {text} is not NAME=ADDRESS') from None


@dataclass(slots=True)
class _Delivery:
    """Where the image goes. All of it is checked before the build."""

    names: list[Reference]
    outputs: list[tuple[str, str]]
    pushed: list[Reference]
    loaded: list[Reference]
    nodes: list[Node]
    quiet: bool

    @classmethod
    def of(cls, session: Session, flags: dict[str, Any], *, quiet: bool) -> _Delivery:
        names, outputs = [parse(tag) for tag in dict.fromkeys(flags['tags'])], [_output(o) for o in flags['output']]
        push = flags['push'] or ('registry', '') in outputs
        if any(name.digest for name in names):
            raise BuildError('-t takes no digest')
        if not names and (push or flags['load'] or flags['nodes']):
            raise BuildError('the image needs a name; give it one with -t')
        made = cls(names, outputs, list(names) if push else [], [], [], quiet)
        asked = flags['load'] or (flags['load'] is None and flags['nodes'])
        if asked or (names and flags['load'] is None and not (push or outputs)):
            if asked or session.flags.files() or 'KUBERNETES_SERVICE_HOST' in os.environ:
                made.find_nodes(session, flags['nodes'])
            elif not quiet:
                warn('There is no kubeconfig, so the image will be only in the cache of the builder.')
        return made

    def find_nodes(self, session: Session, wanted: Sequence[str]) -> None:
        """A name at the cluster's own registry is pushed, since nodes take such a name from there."""
        try:
            self.nodes = nodes_of(session, wanted)
            own = _own_registry(session) if any(name.host.startswith('localhost:') for name in self.names) else ''
        except (Unreachable, Refused) as e:
            raise BuildError(f'{e}\nWith --no-load the build needs no cluster.') from None
        self.pushed = list(dict.fromkeys((*self.pushed, *(name for name in self.names if name.host == own))))
        self.loaded = [name for name in self.names if name.host != own]

    @property
    def uses_standard_output(self) -> bool:
        return any(path == '-' for _, path in self.outputs)

    def deliver(self, builder: builds.Builder, image: images.Image, progress: Progress) -> int:
        """Returns the exit code."""
        for name in self.names:
            images.keep(builder.cache, image, name)
        for kind, path in self.outputs:
            if kind == 'local':
                builder.export(image, Path(path).resolve())
            elif kind != 'registry':
                with Path(path).open('wb') if path != '-' else os.fdopen(os.dup(1), 'wb') as out:
                    images.write_archive(builder.cache, image, self.names, out)
        for name in self.pushed:
            with progress.step(f'pushing {name}'):
                progress.say(f'  pushed {name.name}@{asyncio.run(builder.inputs.remote.push(image, name))}')
        if not self.loaded:
            return 0
        with images.as_archived(builder.cache, image, self.loaded) as archived:
            return load_images([archived], self.nodes, progress.say)


def _output(text: str) -> tuple[str, str]:
    """The type and the path. A path alone means an archive if it ends with .tar, and else the files."""
    if '=' not in text:
        text = f'type={"oci" if text == "-" or text.endswith(".tar") else "local"},"dest={text}"'
    given = fields(text)
    kind, path = given.pop('type', ''), given.pop('dest', '')
    if kind not in OUTPUTS or given or bool(path) == (kind == 'registry') or (kind, path) == ('local', '-'):
        raise BuildError(f'--output {text} is not supported; use type=oci, docker or local with dest=PATH')
    if path == '-' and sys.stdout.isatty():
        raise BuildError('an archive is not written to a terminal')
    if kind != 'local' and not os.path.isdir(os.path.dirname(path) or '.'):
        raise BuildError(f'--output: there is no directory {os.path.dirname(path)}')
    return kind, path


def _own_registry(session: Session) -> str:
    try:
        found = session.http.get(f'/api/v1/namespaces/{registry.NAMESPACE}/configmaps/{registry.NAME}')
    except Refused as e:
        if e.code not in {403, 404}:
            raise
        return ''
    import yaml  # noqa: PLC0415 — few builds need it

    announced = yaml.safe_load(found.get('data', {}).get(registry.KEY, ''))
    return str(announced.get('host', '')) if isinstance(announced, dict) else ''
