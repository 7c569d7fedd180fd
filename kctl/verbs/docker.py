"""`kctl docker`: the tree of Docker's commands, and those that describe the engine and its builder."""

from collections.abc import Mapping
from importlib import import_module
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kcore import imports
from kctl.verbs.image_local import AS_DOCKER, FORMAT
from kctl.verbs.lib.session import Verb, say, warn
from kctl.verbs.lib.suggestions import SuggestingGroup
from kctl.verbs.lib.summaries import HELP_WITHOUT_ARGUMENTS
from kubeling.build.errors import errors_at_line
from kubeling.cluster.compat.docker import engine, refusals
from kubeling.cluster.errors import ClusterError
from kubeling.text import formats

MISUSE = 125
"""Docker's exit code for a wrong flag, and for a container that does not start."""


def _places(module: str, names: str) -> dict[str, str]:
    """The `module:attribute` of some commands. Each word of `names` is a NAME, or NAME=ATTRIBUTE."""
    return {word.partition('=')[0]: f'{module}:{word.rpartition("=")[2]}' for word in names.split()}


class _Group(SuggestingGroup):
    """A group that imports a command when it is asked for, and refuses Docker's other commands by name."""

    is_suggested = False  # a mistyped `start` or `stop` is meant for a cluster

    def __init__(self, name: str, summary: str, places: Mapping[str, str]) -> None:
        super().__init__(name, help=summary)
        self._places = places

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted(self._places)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in self._places:
            return None
        module, _, attribute = self._places[cmd_name].partition(':')
        with imports.quickly():
            found: click.Command = getattr(import_module(f'kctl.verbs.{module}'), attribute)
        return found

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        if args[0] not in self._places and not ctx.resilient_parsing:
            raise refusals.of_command([*ctx.command_path.split()[2:], args[0]])
        return super().resolve_command(ctx, args)

    def invoke(self, ctx: click.Context) -> Any:
        ctx.meta[AS_DOCKER] = True
        try:
            with errors_at_line(0):
                return super().invoke(ctx)
        except HELP_WITHOUT_ARGUMENTS:
            raise
        except click.UsageError as e:
            path = (e.ctx or ctx).command_path.removeprefix('kctl ')
            warn(f"{e.format_message()}\nThis is Kubeling's docker. See '{path} --help'.")
            return 1 if isinstance(e, click.MissingParameter) else MISUSE
        except (CommandError, ClusterError) as e:
            warn(f'Error: {e}')
            return MISUSE if ctx.invoked_subcommand == 'run' else 1


_BUILD = _places('image_build', 'build')
_IMAGES = _BUILD | _places('image_local', 'push save tag') | _places('docker_images', 'load pull')
_CONTAINERS = _places('docker_containers', 'exec=execute ps rm run start stop')
image = _Group(
    'image',
    'Manage local images.',
    _IMAGES | _places('image_local', 'inspect') | _places('docker_images', 'ls list=ls rm prune'),
)
container = _Group(
    'container', 'Manage registries.', _CONTAINERS | _places('docker_containers', 'ls=ps inspect=inspect_container')
)
network = _Group(
    'network',
    "Use kind's network.",
    _places('docker_containers', 'connect disconnect inspect=inspect_network ls=list_networks'),
)
manifest = _Group('manifest', 'Ask a registry for an image.', _places('docker_images', 'inspect=inspect_manifest'))
buildx = _Group(
    'buildx',
    'Build images. Every name of a builder means the built-in one.',
    _BUILD | _places('docker', 'create use rm=use stop=use ls inspect version=buildx_version'),
)
system = _Group('system', 'Describe this machine.', _places('docker', 'info'))
context = _Group('context', 'Name the one context.', _places('docker', 'show=show_context ls=contexts list=contexts'))
command = _Group(
    'docker',
    'The commands of Docker that scripts use around kind. This is no container engine; see `kctl help from-kind`.',
    _IMAGES
    | _CONTAINERS
    | _places('image_local', 'login logout')
    | _places('docker_images', 'images=ls rmi=rm')
    | _places('docker_containers', 'inspect')
    | _places('docker', 'image container network manifest buildx builder=buildx system context info version'),
)
click.version_option(engine.VERSION, '-v', '--version', message=f'Docker version %(version)s, build {engine.BUILD}')(
    command
)
_ANY_FLAGS = {'ignore_unknown_options': True, 'allow_extra_args': True}


@click.command(cls=Verb)
@FORMAT
def version(template: str) -> None:
    """Print the release of Docker that these commands follow."""
    say(*formats.listed([engine.version()], {}, template or engine.VERSION_TEXT))


@click.command(cls=Verb)
@FORMAT
def info(template: str) -> None:
    """Describe this machine."""
    say(*formats.listed([engine.info()], {}, template or engine.FIELDS_TEXT))


@click.command(cls=Verb)
def show_context() -> None:
    """Print the name of the context."""
    say(engine.CONTEXT)


@click.command(cls=Verb)
@FORMAT
@click.option('-q', '--quiet', is_flag=True, help='Print only the name.')
def contexts(template: str, *, quiet: bool) -> None:
    """List the context."""
    say('\n'.join(formats.listed([engine.context()], engine.CONTEXT_HEADINGS, '{{.Name}}' if quiet else template)))


@click.command(cls=Verb)
def buildx_version() -> None:
    """Print the release of buildx that these commands follow."""
    say(engine.BUILDX)


@click.command(context_settings=_ANY_FLAGS)
@click.option('--name', default='default', help='The name to print.')
def create(name: str) -> None:
    """Print the name. The settings of a builder have no effect."""
    say(name)


@click.command(context_settings=_ANY_FLAGS)
def use() -> None:
    """Do nothing, since there is one builder."""


@click.command(cls=Verb)
@FORMAT
def ls(template: str) -> None:
    """List the builder."""
    say('\n'.join(formats.listed([engine.builder()], engine.BUILDER_HEADINGS, template)))


@click.command(cls=Verb)
@click.argument('name', default='default')
@click.option('--bootstrap', is_flag=True, hidden=True, expose_value=False)
def inspect(name: str) -> None:
    """Describe the builder."""
    say(formats.inspected([engine.builder(name)], engine.FIELDS_TEXT))
