"""`kctl kind …`: kind's commands, with its flags and output. Names and kubeconfigs go to standard output."""

import contextlib
import os
import platform
import shlex
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kcore import __version__, code_copy, goyaml, imports
from kcore.bad_setting import BadSetting
from kcore.contracts.gaps import REFUSED_VARIABLE, Gap, outer_collection, refused_outside
from kcore.env import Env
from kcore.features.choice import RequestedChoice
from kctl.verbs import image_nodes
from kctl.verbs.lib import flags
from kctl.verbs.lib.clusters import DIRECTORY, one_line_errors, require_outside
from kctl.verbs.lib.session import GlobalFlags, Session, Verb, say
from kctl.verbs.lib.settings import settings_options, user_defaults
from kctl.verbs.lib.suggestions import SuggestingGroup
from knode.node.errors import ImageError
from kubeling import files, gaps
from kubeling.cluster.compat import launchers, nearest, shell
from kubeling.cluster.compat.kind import clusters, images, kubeconfig, releases
from kubeling.cluster.container import placement
from kubeling.cluster.container.request import StartRequest
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.declaration import Command
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.overrides import Overrides, override, with_implied
from kubeling.text import durations

VERSION = '0.33.0'
"""The release of kind whose commands these are. Scripts compare it."""
NAME_VARIABLE = 'KIND_CLUSTER_NAME'
DEFAULT_NAME = 'kind'
_QUIET = 'kctl.kind.quiet'


def _set_quiet(ctx: click.Context, _option: click.Parameter, quiet: bool) -> None:
    ctx.meta[_QUIET] = quiet or ctx.meta.get(_QUIET, False)


def _is_quiet() -> bool:
    return bool(click.get_current_context().meta.get(_QUIET))


def _remark(text: str) -> None:
    if not _is_quiet():
        print(text, file=sys.stderr, flush=True)


def _warn_always(text: str) -> None:
    """Warn of a limit of this machine, also with `--quiet`: a script that works with kind may fail over it."""
    click.echo(f'WARNING: {text}.', err=True)


def _warn(text: str) -> None:
    _remark(f'WARNING: {text}.')


EVERYWHERE: Callable[[Any], Any] = flags.together(
    click.option('-q', '--quiet', is_flag=True, hidden=True, expose_value=False, callback=_set_quiet),
    click.option('-v', '--verbosity', type=int, hidden=True, expose_value=False),
)
NAME = click.option(
    '-n',
    '--name',
    default='',
    callback=lambda _c, _o, name: name or os.environ.get(NAME_VARIABLE) or DEFAULT_NAME,
    help=f"The cluster's name. Default: ${NAME_VARIABLE}, or {DEFAULT_NAME}.",
)
KUBECONFIG = click.option(
    '--kubeconfig', 'file', metavar='FILE', default='', help='The file to change. Default: $KUBECONFIG, ~/.kube/config.'
)
NODES = click.option('--nodes', multiple=True, callback=flags.listed, help='Only these nodes, with commas.')
INTERNAL = click.option('--internal', is_flag=True, help='Name the address that pods use.')


class _Command(Verb):
    def __init__(self, name: str, callback: Callable[..., Any], **options: Any) -> None:
        super().__init__(name, callback=one_line_errors(callback), **options)
        EVERYWHERE(self)


def _verb_at(args: Sequence[str]) -> int | None:
    """The place of the first word that is neither a flag nor its value. Source: stripFlags in cobra."""
    is_value = False
    for at, word in enumerate(args):
        if not is_value and not word.startswith('-'):
            return at
        has_value = '=' in word or (len(word) > 2 and not word.startswith('--'))
        is_value = not (is_value or has_value or word in ('-q', '--quiet'))
    return None


class _Group(SuggestingGroup):
    """kind takes its global flags at every level."""

    command_class = _Command
    group_class = type

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        EVERYWHERE(self)

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        at = _verb_at(args)
        if at is not None:  # a verb's flags may come before it
            args = [args[at], *args[:at], *args[at + 1 :]]
        return super().parse_args(ctx, args if ctx.resilient_parsing else flags.for_click(ctx, args, until_word=True))

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        if args[0] == 'completion':
            raise CommandError(f"Kubeling's kind has no command `{args[0]}`; see `kctl help from-kind`")
        return super().resolve_command(ctx, args)


@click.group('kind', cls=_Group)
@click.version_option(VERSION, message='kind version %(version)s', help="Show kind's version and exit.")
def command() -> None:
    """The commands of kind, on clusters of Kubeling. All take `--quiet` and `--verbosity`."""


build = command.group('build', help='Name a node image.')(lambda: None)
create = command.group('create', help='Create a cluster.')(lambda: None)
delete = command.group('delete', help='Delete clusters.')(lambda: None)
export = command.group('export', help="Export a cluster's kubeconfig or logs.")(lambda: None)
get = command.group('get', help='Print clusters, nodes or a kubeconfig.')(lambda: None)
load = command.group('load', help="Load images into a cluster's nodes.")(lambda: None)


@command.command()
@click.argument('directory', type=DIRECTORY)
def install(directory: Path) -> None:
    """Write a program named kind into a directory. It never replaces another program."""
    launchers.write(directory, {'kind': launchers.module('kctl', 'kind')}, Env.real())
    say(str(directory.absolute() / 'kind'))


@command.command('env')
@click.option('--shadow-docker', is_flag=True, help="Use Kubeling's docker even if a real one works.")
@click.option('--strict', is_flag=True, help='New clusters use no stand-ins, and `kctl kind gaps` checks them.')
@click.option('--accept', multiple=True, metavar='GAP,...', help='Neither report these gaps nor fail for them.')
def environment(*, shadow_docker: bool, strict: bool, accept: tuple[str, ...]) -> None:
    """Print the command that gives this shell `kind` and `docker`: `eval "$(kctl kind env)"`."""
    if accept and not strict:
        raise CommandError('--accept needs --strict')
    try:
        accepted = gaps.parse_names(accept)
    except ValueError as e:
        raise CommandError(f'--accept: {e}') from None
    line = shell.setup(Env.real(), _remark, shadow_docker=shadow_docker)
    if strict:
        line += f'; {shell.strictness(accepted)}'
        _remark('After your tests, run `kctl kind gaps`. It fails if a cluster left something unchecked.')
    say(line)
    if sys.stdout.isatty():
        _remark(f'# To apply this, run: eval "$(kctl kind env{" --strict" if strict else ""})"')


@command.command('gaps')
def judge_gaps() -> None:
    """List what the clusters since `kctl kind env --strict` did not check, and exit with 123 if there is any."""
    collection = outer_collection()
    if collection is None or REFUSED_VARIABLE not in os.environ:
        raise CommandError('no gaps were collected; run `eval "$(kctl kind env --strict)"` before you create a cluster')
    report = gaps.GapReport()
    report.add_collection(Env.real().disk, collection)
    policy = gaps.GapPolicy(is_strict=True, accepted=frozenset(Gap) - refused_outside())
    if policy.fails(report):
        click.echo('\n'.join(policy.summary(report, 'this to `kctl kind env --strict`: --accept')), err=True)
        sys.exit(gaps.UNCHECKED)


@command.command()
def version() -> None:
    """Print the release of kind that these commands follow."""
    machine = {'x86_64': 'amd64', 'aarch64': 'arm64'}.get(platform.machine(), platform.machine())
    say(VERSION if _is_quiet() else f'kind v{VERSION} kubeling-{__version__} {sys.platform}/{machine}')


@build.command('node-image')
@click.argument('source', default='')
@click.option('--image', default='kindest/node:latest', help='The name for `create cluster --image`.')
@click.option('--type', '--arch', '--base-image', hidden=True, expose_value=False)
def build_node_image(source: str, image: str) -> None:
    """Let the name of a node image stand for the release in a version or a URL. Nothing is built."""
    release = releases.name_image(image, source, Env.real())
    _remark(f'Image "{image}" stands for Kubernetes {release} now. Nothing was downloaded or built.')


@create.command('cluster')
@click.option('-n', '--name', default='', help=f'The name. Default: ${NAME_VARIABLE}, that of --config, or kind.')
@click.option('--config', 'source', metavar='FILE', default='', help="kind's configuration file; - is standard input.")
@click.option('--image', default='', help='A node image, such as kindest/node:v1.35.0. It selects the release.')
@click.option('--retain', is_flag=True, help='Keep the data and logs of a cluster that fails to start.')
@click.option('--wait', metavar='DURATION', default='0s', help='No effect: the command always waits for Ready nodes.')
@KUBECONFIG
@settings_options(Command.KIND)
def create_cluster(name: str, source: str, image: str, wait: str, file: str, *, retain: bool, given: Overrides) -> None:
    """Create a cluster with private addresses, and select its context."""
    code_copy.enter()
    with imports.quickly():
        from kubeling.cluster.compat.kind import config, plan  # noqa: PLC0415 — the other commands start sooner without these
        from kubeling.cluster.compat.kind import create as creation  # noqa: PLC0415
        from kubeling.cluster.forks import in_a_fork  # noqa: PLC0415
        from kubeling.cluster.reports.progress import Progress  # noqa: PLC0415

    env = Env.real()
    require_outside()
    durations.parse_seconds(wait)
    if source == '-':
        read = config.parse(files.read_input(config.BYTES_MAX), 'standard input', _warn)
    else:
        text = files.read_argument_file(Path(source), config.BYTES_MAX) if source else config.DEFAULT
        read = config.parse(text, source, _warn)
    name = name or os.environ.get(NAME_VARIABLE) or read.name or DEFAULT_NAME
    data = clusters.data_of(name)
    target = kubeconfig.target(file)
    defaults = user_defaults()
    kubeconfig.check(target, data, env)
    is_upstream = with_implied(given).values.is_upstream
    planned = plan.plan(read, name, image, _warn, is_upstream=is_upstream)
    release = planned.release or defaults.release.release
    if is_upstream:  # its programs judge the gates and APIs themselves
        requested = RequestedChoice(release, tuple(planned.gates), tuple(planned.apis))
    else:
        try:
            requested = in_a_fork(partial(nearest.choice, release, planned.gates, planned.apis, _warn))
        except BadSetting as e:
            raise ClusterError(f'{e}.') from None
    given = defaults.where(lambda setting: Command.KIND in setting.commands) | given
    engine = placement.engine_for(data, given, env)
    of_file = creation.settings_of(planned, _warn_always, given.values.sandbox, in_container=engine is not None)
    given = creation.combined(given, of_file)
    _remark(f'Creating cluster "{name}" ...')
    if engine or is_upstream:
        given |= override(feature_gates=requested.feature_gates or (), runtime_config=requested.runtime_config or ())
        if requested.release:
            given |= override(kubernetes_version=requested.release)
    if engine:
        layout = creation.create_in(engine, data, planned, StartRequest(given, quiet=_is_quiet()), env, retain=retain)
    else:
        progress = Progress(env, quiet=_is_quiet())
        layout = creation.create(data, planned, given, requested, env, progress=progress, retain=retain)
    try:
        _select(target, layout, env)
    except ClusterError, OSError:
        _warn_always(f'the cluster runs, but has no context yet; `kind export kubeconfig --name {name}` adds it')
        raise
    where = f' --kubeconfig {shlex.quote(file)}' if file else ''
    _remark(f'You can now use your cluster with:\n\nkubectl cluster-info --context {kubeconfig.context(data)}{where}')


def _select(path: Path, layout: Layout, env: Env, *, internal: bool = False) -> None:
    kubeconfig.merge(path, layout, env, internal=internal)
    _remark(f'Set kubectl context to "{kubeconfig.context(layout.data)}"')


@delete.command('cluster')
@NAME
@KUBECONFIG
def delete_cluster(name: str, file: str) -> None:
    """Delete a cluster, its volumes and its context. A cluster that does not exist is no error."""
    _remark(f'Deleting cluster "{name}" ...')
    _delete(name, file, Env.real())


@delete.command('clusters')
@click.argument('names', nargs=-1)
@click.option('-A', '--all', 'all_', is_flag=True, help='Delete all clusters of `kctl kind`.')
@KUBECONFIG
def delete_clusters(names: Sequence[str], file: str, *, all_: bool) -> None:
    """Delete several clusters."""
    env = Env.real()
    if not (names or all_):
        raise CommandError('no cluster names provided')
    names = clusters.names(env) if all_ else names
    for name in names:
        _delete(name, file, env)
    _remark(f'Deleted clusters: {_quoted(names)}')


def _delete(name: str, file: str, env: Env) -> None:
    require_outside()
    data = clusters.data_of(name)
    nodes = Layout.load_or_default(data, env).settings.node_names
    clusters.delete(data, env)
    if nodes:
        _remark(f'Deleted nodes: {_quoted(nodes)}')
    kubeconfig.remove(file, data, env)


def _quoted(names: Sequence[str]) -> str:
    return '[{}]'.format(' '.join(f'"{name}"' for name in names))


@get.command('clusters')
def get_clusters() -> None:
    """Print the names of the clusters."""
    env = Env.real()
    names = clusters.names(env)
    for name in names:
        say(name)
        stopped = clusters.why_stopped(Layout.load_or_default(clusters.data_of(name), env), env)
        if stopped:
            _warn(stopped)
    if not names:
        _remark('No kind clusters found.')


@get.command('nodes')
@NAME
@click.option('-A', '--all-clusters', is_flag=True, help='The nodes of all clusters.')
def get_nodes(name: str, *, all_clusters: bool) -> None:
    """Print the names of a cluster's nodes."""
    env = Env.real()
    layouts = [Layout.load(clusters.data_of(one), env) for one in (clusters.names(env) if all_clusters else [name])]
    nodes = [layout.node_name(n + 1) for layout in layouts if layout for n in range(layout.settings.nodes)]
    if nodes:
        say('\n'.join(nodes))
    else:
        _remark('No kind nodes for any cluster.' if all_clusters else f'No kind nodes found for cluster "{name}".')


@get.command('kubeconfig')
@NAME
@INTERNAL
def get_kubeconfig(name: str, *, internal: bool) -> None:
    """Print a cluster's kubeconfig."""
    env = Env.real()
    say(goyaml.dump(kubeconfig.document(clusters.find(name, env), env, internal=internal)))


@export.command('kubeconfig')
@NAME
@KUBECONFIG
@INTERNAL
def export_kubeconfig(name: str, file: str, *, internal: bool) -> None:
    """Add a cluster's context to your kubeconfig, and select it."""
    env = Env.real()
    _select(kubeconfig.target(file), clusters.find(name, env), env, internal=internal)


@export.command('logs')
@click.argument('directory', type=DIRECTORY, required=False)
@NAME
def export_logs(directory: Path | None, name: str) -> None:
    """Copy the logs of components and pods to a directory, by default a new temporary one."""
    layout = clusters.find(name, Env.real())
    folder = directory or Path(tempfile.mkdtemp(prefix='kind-logs-'))
    _remark(f'Exporting logs for cluster "{name}" to:')
    say(str(folder))
    clusters.export_logs(layout, folder)


@contextlib.contextmanager
def _targets(name: str, nodes: Sequence[str]) -> Iterator[list[image_nodes.Node]]:
    env = Env.real()
    layout = clusters.find(name, env)
    stopped = clusters.why_stopped(layout, env)
    if stopped:
        raise ClusterError(f'{stopped}.')
    with contextlib.closing(Session(GlobalFlags(kubeconfig=str(layout.kubeconfig)))) as session:
        try:
            yield image_nodes.nodes_of(session, nodes)
        except ImageError as e:
            raise CommandError(str(e)) from None


@load.command('image-archive')
@click.argument('archives', nargs=-1, required=True)
@NAME
@NODES
def load_archives(archives: Sequence[str], name: str, nodes: Sequence[str]) -> None:
    """Load the output of `docker save`, or an OCI layout."""
    with _targets(name, nodes) as targets:
        sys.exit(max(image_nodes.load_archive(archive, None, targets) for archive in archives))


@load.command('docker-image')
@click.argument('names', metavar='IMAGES...', nargs=-1, required=True)
@NAME
@NODES
def load_images(names: Sequence[str], name: str, nodes: Sequence[str]) -> None:
    """Load images of Docker or Podman, or else those that `kctl image build` has made."""
    with _targets(name, nodes) as targets:
        sys.exit(max(_load_image(image, targets) for image in dict.fromkeys(names)))


def _load_image(image: str, nodes: Sequence[image_nodes.Node]) -> int:
    with imports.quickly():
        from kubeling.build.images import find_built_image  # noqa: PLC0415 — only this command reads the builder's cache

    with find_built_image(image) as ours:
        engine = images.engine_with(image)
        if engine:
            if ours:
                _warn(f'both {engine} and `kctl image build` have "{image}"; that of {engine} is loaded')
            with tempfile.TemporaryDirectory(prefix='kubeling-') as folder:
                archive = Path(folder) / 'image.tar'
                images.save(engine, image, archive)
                return image_nodes.load_archive(str(archive), image, nodes)  # Podman has named it localhost/…
        if ours is None:
            raise CommandError(f'image: "{image}" not present locally: not in Docker, Podman or `kctl image build`')
        return image_nodes.load_images([ours], nodes)
