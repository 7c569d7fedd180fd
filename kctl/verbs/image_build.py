"""`kctl image build` and `kctl image prune`. The builder is `kubeling.build`. The flags are Docker's."""

import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial, wraps
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kcore.env import Env
from kctl.verbs.image_delivery import Delivery
from kctl.verbs.image_forwarding import forward_unless_linux
from kctl.verbs.image_local import AS_DOCKER, PLATFORM_VARIABLE, configured_registries
from kctl.verbs.image_nodes import NODES
from kctl.verbs.lib.flags import FALSE, listed, together
from kctl.verbs.lib.session import Session, Verb, say, warn, with_session
from kubeling.build import build as builds
from kubeling.build import contexts, dockerfile, outputs
from kubeling.build import flags as build_flags
from kubeling.build.cache import MB
from kubeling.build.contexts import STANDARD_INPUT
from kubeling.build.errors import BuildError, DamagedCache, errors_at_line, is_disk_full
from kubeling.build.flags import BuildFlags
from kubeling.build.plan import PlanRequest, plan_stages
from kubeling.build.progress import JsonProgress, Progress

ATTEMPTS_MAX = 5
"""How often a build begins, if it keeps finding damage in the cache."""
_IGNORED = 'kctl.image.ignored'
"""Key of `click.Context.meta`: the flags without effect that were given."""
_WITHOUT_EFFECT = (
    '--allow --annotation --attest --cache-from --cache-to --cgroup-parent --cpu-period --cpu-quota --cpu-shares,-c '
    '--cpuset-cpus --cpuset-mems --isolation --memory,-m --memory-swap --provenance --resource --sbom --security-opt '
    '--shm-size --ssh --ulimit'
)
"""Docker's flags with a value that scripts pass, and that change no file of the image."""


def _note_ignored(ctx: click.Context, option: click.Parameter, values: Sequence[str]) -> None:
    if any(value not in FALSE for value in values):
        ctx.meta.setdefault(_IGNORED, []).append(option.opts[0])


DOCKER_ONLY: Callable[[Any], Any] = together(
    *(
        click.option(*names.split(','), multiple=True, hidden=True, expose_value=False, callback=_note_ignored)
        for names in _WITHOUT_EFFECT.split()
    ),
    *(
        click.option(name, is_flag=True, hidden=True, expose_value=False)
        for name in ('--compress', '--force-rm', '--rm')
    ),
    click.option('--builder', hidden=True, expose_value=False),
)


def _with_flags(verb: Callable[[Session, str, BuildFlags], int]) -> Callable[..., int]:
    """Pass a verb its options as one object. click passes each as a keyword argument, and has checked its type."""
    gather: Callable[..., BuildFlags] = BuildFlags

    @wraps(verb)
    def run(session: Session, directory: str, **options: object) -> int:
        return verb(session, directory, gather(**options))

    return run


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
    '--build-context',
    multiple=True,
    metavar='NAME=SOURCE',
    help='A directory, docker-image://IMAGE or oci-layout://PATH for FROM and --from; may be repeated.',
)
@click.option('--platform', default='', metavar='linux/ARCH', help="Platform of the image. Default: this machine's.")
@click.option(
    '--network', type=click.Choice(['default', 'host', 'none']), help="Network of RUN: its own, the machine's, or none."
)
@click.option('--add-host', multiple=True, callback=listed, metavar='NAME=ADDRESS', help='Entries of /etc/hosts.')
@click.option('--no-cache', is_flag=True, help='Run every step again, with empty cache mounts.')
@click.option(
    '--no-cache-filter', multiple=True, callback=listed, metavar='STAGE', help='Use no cache for these stages.'
)
@click.option('--pull', is_flag=True, help='Take base images from their registries only.')
@click.option('--registry-mirror', multiple=True, metavar='[REGISTRY=]URL', help='A mirror to try first.')
@click.option(
    '--insecure-registry', multiple=True, metavar='HOST[:PORT]|CIDR', help='A registry with any certificate or no TLS.'
)
@click.option(
    '-o',
    '--output',
    multiple=True,
    metavar='type=TYPE,dest=PATH',
    help='Write the image (oci, docker) or its files (local, tar); dest may be -; may be repeated.',
)
@click.option('--push', is_flag=True, help='Push the image to the registry in its name.')
@click.option('--load/--no-load', default=None, help='Load it into the nodes. Default: unless it is pushed or written.')
@NODES
@click.option('--iidfile', metavar='FILE', help="Write the image's id to this file.")
@click.option('--metadata-file', metavar='FILE', help="Write the image's names and digests to this file, as JSON.")
@click.option('-q', '--quiet', is_flag=True, help="Print only the image's id.")
@click.option('--progress', type=click.Choice(['auto', 'plain', 'tty', 'quiet', 'none', 'rawjson']), hidden=True)
@DOCKER_ONLY
@_with_flags
def build(session: Session, directory: str, flags: BuildFlags) -> int:
    """Build an image from a Dockerfile and the files in DIRECTORY. `kctl image build` also loads it into the nodes.

    With - as DIRECTORY, standard input is a tar archive of the files, or a Dockerfile that needs none.
    """
    if AS_DOCKER in click.get_current_context().meta:  # Docker's --load means its own store, and no cluster
        flags = replace(flags, load=False, platform=flags.platform or os.environ.get(PLATFORM_VARIABLE, ''))
    command = _Command(session, flags, Env.real())
    try:
        with errors_at_line(0):
            forward_unless_linux(session, directory, flags)
            return command.run(directory)
    except BuildError as e:
        raise CommandError(command.explain(e)) from None


@click.command('prune', cls=Verb)
@with_session
def prune(session: Session) -> None:
    """Empty the cache of `kctl image build`, as soon as no build runs. The images on the nodes stay."""
    forward_unless_linux(session)
    freed = builds.prune(Env.real(), lambda: warn('Waiting for a build to end.'))
    say(f'Removed {freed / MB:.1f} MB.')


@dataclass(slots=True)
class _Command:
    """One run of `kctl image build`. Methods raise BuildError, ImageError and OSError."""

    session: Session
    flags: BuildFlags
    env: Env
    file: str = ''
    """The name of the Dockerfile in error messages."""
    instructions: Sequence[dockerfile.Instruction] = ()

    def run(self, directory: str) -> int:
        """Build and deliver the image, and return the exit code."""
        arguments = build_flags.arguments(self.flags, self.env)
        request = None if directory == STANDARD_INPUT else self._read(directory, self.flags.file, arguments)
        wanted = [outputs.parse(text) for text in self.flags.output]
        options = build_flags.options(self.flags, wanted, arguments, partial(configured_registries, self.session))
        progress = self._progress(list(options.around.secrets.values()))
        for flag in click.get_current_context().meta.get(_IGNORED, ()):
            progress.warn(f'{flag} has no effect.')
        delivery = Delivery(self.session, self.flags, wanted, progress)
        with builds.builder(self.env, options, progress) as builder:
            request = request or self._receive(builder, arguments)
            for _ in range(ATTEMPTS_MAX - 1):
                try:
                    return self._attempt(builder, request, delivery, progress)
                except DamagedCache as e:
                    progress.warn(f'{e}. It was removed, and the build begins again.')
            return self._attempt(builder, request, delivery, progress)

    def explain(self, error: BuildError) -> str:
        """The message for an error, with its place and with advice."""
        lines = [f'{self.file}:{error.line}: {error}' if error.line else str(error)]
        if is_disk_full(error):
            lines.append('`kctl image prune` empties the cache of the builder.')
        if any(found.line == error.line and found.has_stray_comment for found in self.instructions):
            lines.append(dockerfile.COMMENT_HINT)
        return '\n'.join(lines)

    def _progress(self, secrets: Sequence[bytes]) -> Progress:
        if self.flags.progress == 'rawjson' and not self.flags.quiet:
            return JsonProgress(self.env.clock, secrets)
        quiet = self.flags.quiet or self.flags.progress in {'quiet', 'none'}
        return Progress(self.env.clock, quiet=quiet, secrets=secrets)

    def _read(self, directory: str, given: str | None, arguments: dict[str, str], called: str = '') -> PlanRequest:
        """Parse the Dockerfile of a context. called: its name in errors, if that is not its path."""
        file = contexts.find_dockerfile(directory, given)
        self.file = called or ('standard input' if file == STANDARD_INPUT else file)
        self.instructions = dockerfile.parse(contexts.text_of(file, directory))
        return build_flags.request(self.flags, contexts.context(directory, file), arguments)

    def _receive(self, builder: builds.Builder, arguments: dict[str, str]) -> PlanRequest:
        """Read the context from standard input."""
        given = self.flags.file
        if given == STANDARD_INPUT:
            raise BuildError('standard input cannot be both the context and the Dockerfile')
        with os.fdopen(os.dup(0), 'rb') as stream:
            directory, plain = builder.receive(stream)
        if plain is None:
            inside = os.path.join(directory, os.path.normpath(f'/{given}').lstrip('/')) if given else None
            return self._read(str(directory), inside, arguments, given or 'Dockerfile')
        if given:
            raise BuildError('standard input is no tar archive, so it is the Dockerfile, and -f cannot name another')
        return self._read(str(directory), str(plain), arguments, 'standard input')

    def _attempt(self, builder: builds.Builder, request: PlanRequest, delivery: Delivery, progress: Progress) -> int:
        stages = plan_stages(self.instructions, request, builder.inputs.image)
        planned = {step.line for stage in stages for step in stage.steps}
        for instruction in self.instructions:
            if instruction.line in planned and instruction.has_stray_comment:
                progress.warn(f'{self.file}:{instruction.line}: {dockerfile.COMMENT_HINT}')
        image = builder.build(stages)
        progress.say(f'built {", ".join(map(str, delivery.names)) or "an image without a name"}: {image.id}')
        code = delivery.deliver(builder, image)
        if (self.flags.quiet or self.flags.progress == 'quiet') and not delivery.uses_standard_output:
            say(image.id)
        return code
