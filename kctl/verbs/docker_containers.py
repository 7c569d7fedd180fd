"""Docker's verbs for containers and networks, on registries and on the nodes of kind clusters."""

import os
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from functools import partial

import click

from kclient.blocking.errors import CommandError
from kcore.env import Env
from kcore.meta.objects import Obj
from kctl.verbs import image_nodes
from kctl.verbs.docker_images import FILTER, FORCE, ONLY_IDS, TABLE, say_lines
from kctl.verbs.image_local import FORMAT, NAMES, QUIET, describe_image, for_each, print_inspected
from kctl.verbs.lib.session import GlobalFlags, Session, Verb, say, warn
from kubeling.build.local import NoSuchObject
from kubeling.cluster.compat.docker import containers, node_commands, registries
from kubeling.cluster.compat.docker.refusals import Unsupported
from kubeling.cluster.compat.docker.run import RunFlags, registry_of
from kubeling.files import read_input
from kubeling.text import formats

_WORDS = click.argument('words', metavar='NAME [ARGUMENTS]...', nargs=-1, required=True)
_DESCRIBERS: dict[str, Callable[[str], Obj]] = {
    'container': lambda name: containers.find(name, Env.real()).inspection(),
    'image': describe_image,
    'network': lambda name: containers.network(name, GlobalFlags().files(), Env.real()),
}


def _describe(name: str) -> Obj:
    for describe in _DESCRIBERS.values():
        with suppress(NoSuchObject):
            return describe(name)
    raise NoSuchObject(f'No such object: {name}')


@click.command(cls=Verb)
@NAMES
@FORMAT
@click.option('--type', 'kind', type=click.Choice(list(_DESCRIBERS)), help='Look only for this.')
def inspect(names: Sequence[str], template: str, kind: str | None) -> int:
    """Describe registries, nodes, local images or kind's network."""
    return print_inspected(names, _DESCRIBERS[kind] if kind else _describe, template)


@click.command(cls=Verb)
@NAMES
@FORMAT
def inspect_container(names: Sequence[str], template: str) -> int:
    """Describe registries or nodes."""
    return print_inspected(names, _DESCRIBERS['container'], template)


@click.command(cls=Verb)
@NAMES
@FORMAT
def inspect_network(names: Sequence[str], template: str) -> int:
    """Describe kind's network. Its subnet is the current cluster's range for load balancers."""
    return print_inspected(names, _DESCRIBERS['network'], template)


@click.command(cls=Verb)
@click.option('-a', '--all', 'all_', is_flag=True, help='Show the stopped ones too.')
@FILTER
@TABLE
@QUIET
def ps(filters: Sequence[str], template: str, *, all_: bool, quiet: bool) -> None:
    """List the registries, and the nodes of kind clusters."""
    with_stopped = all_ or 'status=exited' in filters
    rows = [found.row() for found in containers.every(Env.real()) if with_stopped or found.is_running]
    say_lines(formats.listed(containers.selected(rows, filters), containers.HEADINGS, ONLY_IDS if quiet else template))


@click.command(cls=Verb)
@FILTER
@TABLE
@QUIET
def list_networks(filters: Sequence[str], template: str, *, quiet: bool) -> None:
    """List kind's network."""
    rows = containers.selected([containers.network_row()], filters)
    say_lines(formats.listed(rows, containers.NETWORK_HEADINGS, ONLY_IDS if quiet else template))


@click.command(context_settings={'allow_interspersed_args': False, 'ignore_unknown_options': True})
@_WORDS
@click.option('--name', default='', help='Its name, also for nodes and pods.')
@click.option('-d', '--detach', is_flag=True, help='Run it in the background; required.')
@click.option('--rm', is_flag=True, help='Remove it at `docker stop`.')
@click.option('-p', '--publish', multiple=True, metavar='PORT:5000', help='Its port on localhost.')
@click.option('--network', '--net', default='bridge', help='With kind, nodes and pods resolve its name.')
@click.option('-e', '--env', multiple=True, metavar='REGISTRY_HTTP_ADDR=:PORT', help='Another port than 5000.')
@click.option('-v', '--volume', multiple=True, metavar='DIRECTORY:/var/lib/registry', help='A place for its images.')
@click.option('--restart', hidden=True, expose_value=False)
def run(**options: object) -> None:
    """Start a registry: `docker run -d -p 5001:5000 --name NAME registry:2`. Any other image is refused."""
    gather: Callable[..., RunFlags] = RunFlags
    flags = gather(**options)
    registry = registry_of(flags, warn)
    env = Env.real()
    with registries.locked(env):
        registry.create(env)
        if flags.network == registries.NETWORK:
            registry.connect(env)
    say(registries.id_of(registry.name))


def _change(verb: str, names: Sequence[str], *, force: bool = False) -> int:
    def change(name: str) -> None:
        containers.change(verb, name, Env.real(), force=force)
        say(name)

    return for_each(names, change, missing_ok=force)[1]


def _change_network(verb: str, network: str, name: str) -> None:
    containers.check_network(network)
    containers.change(verb, name, Env.real())


def _network_verb(verb: str, summary: str) -> Verb:
    arguments: list[click.Parameter] = [click.Argument(['network']), click.Argument(['name'])]
    return Verb(verb, callback=partial(_change_network, verb), params=arguments, help=summary)


start = NAMES(Verb('start', callback=partial(_change, 'start'), help='Start registries again.'))
stop = NAMES(Verb('stop', callback=partial(_change, 'stop'), help='Stop registries.'))
rm = FORCE(NAMES(Verb('rm', callback=partial(_change, 'rm'), help='Remove registries with their images.')))
click.option('-v', '--volumes', is_flag=True, hidden=True, expose_value=False)(rm)
connect = _network_verb('connect', "Let nodes and pods resolve a registry's name.")
disconnect = _network_verb('disconnect', "Withdraw a registry's name from nodes and pods.")


@click.command(context_settings={'allow_interspersed_args': False})
@_WORDS
@click.option('-i', '--interactive', is_flag=True, help='Pass on standard input.')
@click.option('-t', '--tty', '--privileged', is_flag=True, hidden=True, expose_value=False)
def execute(words: Sequence[str], *, interactive: bool) -> int:
    """Import, list, pull or remove a node's images with ctr or crictl, or write a hosts.toml."""
    container = containers.find(words[0], Env.real())
    node = container.subject
    if not isinstance(node, containers.KindNode):
        raise Unsupported('`docker exec` in a registry', 'use its HTTP API')
    asked = node_commands.parse(words[1:])
    if asked.reads_input and not interactive:
        raise CommandError('this command reads standard input, which needs `docker exec -i`')
    if isinstance(asked, node_commands.FileCommand):
        output = node_commands.apply(asked, node, lambda: os.fsdecode(read_input()), warn, Env.real())
        click.echo(output.encode(), nl=False)
        return 0
    with closing(Session(GlobalFlags(kubeconfig=str(node.layout.kubeconfig)))) as session:
        [target] = image_nodes.nodes_of(session, [container.name])
        match asked.verb:
            case 'import':
                return image_nodes.load_archive('-', None, [target])
            case 'pull':
                return image_nodes.on_each([target], partial(image_nodes.pull_image, asked.images[0]))
            case 'remove':
                return max(image_nodes.remove_image(image, [target]) for image in asked.images)
        say_lines(node_commands.listing(asked, target.http.get(target.path)['items']))
    return 0
