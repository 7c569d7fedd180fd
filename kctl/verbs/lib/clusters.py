"""What the verbs of `kctl cluster` share: the data directory, errors of one line, and words of other tools."""

import os
import shlex
import sys
from collections.abc import Callable
from functools import partial, wraps
from pathlib import Path
from typing import Any, cast

import click

from kcore import imports, log
from kcore.env import Env
from kcore.tasks import causes
from kctl.verbs.lib import forwarding
from kctl.verbs.lib.session import GlobalFlags
from kctl.verbs.lib.suggestions import SuggestingGroup
from kubeling.cluster.directory import projects, started
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import SHELL_VARIABLE, Layout

FOLDER_VARIABLE = 'KUBELING_PROJECT_FOLDER'
"""Names the folder that takes the place of the nearest `.kubeling`. The scripts of a checkout set it."""
_HELP = "The cluster's data, certificates and logs. Default: the project's, for which .kubeling stands"
SHOWN_HELP = f"{_HELP}, or else that of the kubeconfig's cluster."
_ADVICE = 'kctl.advice'
"""Key of `click.Context.meta`: a sentence to add to the command's error."""


class _NotEmpty(click.ParamType):  # type: ignore[type-arg]  # generic only in recent releases of click
    """Refuses an empty value, as from an unset variable. It must not select the default or the working directory."""

    def __init__(self, inner: Any) -> None:
        self._inner = inner
        self.name = inner.name

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        if isinstance(value, str) and not value.strip():
            self.fail('it is empty.', param, ctx)
        return self._inner.convert(value, param, ctx)


NOT_EMPTY = _NotEmpty(click.STRING)
DIRECTORY = _NotEmpty(click.Path(file_okay=False, path_type=Path))
NEW_FILE = _NotEmpty(click.Path(readable=False, path_type=Path))
EXISTING_FILE = _NotEmpty(click.Path(exists=True, dir_okay=False, path_type=Path))


def from_options[F: Callable[..., Any]](command: F) -> F:
    """Add `--from` and `--trust` to a command, as its parameters `source` and `trust`."""
    trust = click.option(
        '--trust', is_flag=True, help='With --from: let the file have pods that reach this machine, and any size.'
    )
    source = click.option(
        '--from',
        'source',
        metavar='FILE',
        type=EXISTING_FILE,
        help='Make the new cluster a copy of one that `kctl cluster save` has written.',
    )
    return source(trust(command))


def data_dir_option[F: Callable[..., Any]](
    choose: Callable[[click.Context, Path | None], Path], text: str = f'{_HELP}.'
) -> Callable[[F], F]:
    """The option `--data-dir`. choose: returns the data directory for its value, and may raise ClusterError."""

    def chosen(ctx: click.Context, _option: click.Parameter, named: Path | None) -> Path | None:
        try:
            return named if ctx.resilient_parsing else choose(ctx, named)
        except ClusterError as e:
            raise click.ClickException(str(e)) from None

    return click.option('--data-dir', type=DIRECTORY, help=text, callback=chosen)


def _usual_folder(env: Env) -> Path:
    if named := os.environ.get(FOLDER_VARIABLE):
        return Path(named)
    folder = projects.nearest(env)
    if folder.is_absolute():
        print(f'Using the project {folder.parent}.', file=sys.stderr)
    return folder


def _project_data(env: Env) -> Path:
    """The data directory of the project's cluster, or of its agent if it has only that. Raises ClusterError."""
    usual = _usual_folder(env)
    folders = (usual, usual.with_name(projects.AGENT_FOLDER.name))
    in_use = (one for one in folders if os.path.exists((projects.own_data(one, env) or one) / 'cluster.json'))
    return projects.unnamed_data_of(next(in_use, usual), env)


def _data_of_kubeconfig(flags: GlobalFlags, env: Env) -> Path | None:
    with imports.quickly():
        from kubeling.cluster.directory import supervisors  # noqa: PLC0415

    return supervisors.data_of(flags.files(), flags.context, env)


def _selected_data(ctx: click.Context, env: Env) -> Path | None:
    """The directory of the cluster that --context or --kubeconfig select; None without them. Raises ClusterError."""
    flags = ctx.find_object(GlobalFlags)
    if not (flags and (flags.kubeconfig or flags.context)):
        return None
    found = _data_of_kubeconfig(flags, env)
    if found is None:
        given = f'--context {flags.context}' if flags.context else f'--kubeconfig {flags.kubeconfig}'
        raise ClusterError(
            f'{given} leads to no data directory on this machine. Leave it out, or name the directory with '
            '--data-dir; `kctl cluster list` shows them.'
        )
    print(f"Using the kubeconfig's cluster in {found}.", file=sys.stderr)
    return found


def _is_in_use(data: Path, env: Env) -> bool:
    if (data / 'cluster.json').exists():
        return True
    with imports.quickly():
        from kubeling.cluster.directory import supervisors  # noqa: PLC0415

    return any(one.data == data.resolve() for one in supervisors.everywhere(env))


def meant_data(ctx: click.Context, named: Path | None, *, only_shows: bool) -> Path:
    """Choose the data directory on which a command acts. Raises ClusterError.

    A command that changes a cluster follows the kubeconfig only if flags select it. Otherwise a script's clean-up in
    an empty directory would stop whichever cluster the user's kubeconfig names.
    """
    env = Env.real()
    if inside := forwarding.data_inside():
        return inside
    if named:
        return projects.data_of(named, env)
    if selected := _selected_data(ctx, env):
        return selected
    usual = _project_data(env)
    if _is_in_use(usual, env) or not (found := _data_of_kubeconfig(GlobalFlags(), env)):
        return usual
    if only_shows:
        print(f"Using the kubeconfig's cluster in {found}.", file=sys.stderr)
        return found
    ctx.meta[_ADVICE] = f" For the kubeconfig's cluster, add --data-dir {shlex.quote(str(found))}"
    return usual


def _data_to_start(ctx: click.Context, named: Path | None) -> Path:
    """Choose the data directory of a command that may create a cluster. Raises ClusterError."""
    env = Env.real()
    if inside := forwarding.data_inside():
        return named or inside
    if not named and (selected := _selected_data(ctx, env)):
        started.require(selected, env)
        return selected
    return projects.data_to_start(named or _usual_folder(env), env, is_named=bool(named))


def agent_data(_ctx: click.Context, named: Path | None) -> Path:
    """Choose the data directory of `kctl agent`. Several agents may run in the folders of one project."""
    return projects.data_to_start(named or projects.AGENT_FOLDER, Env.real(), is_named=bool(named))


def _forwarded[F: Callable[..., Any]](option: Callable[[Any], Any]) -> Callable[[F], F]:
    """Add a `--data-dir` to a command, which then runs inside the container of a cluster that has one."""

    def decorate(command: F) -> F:
        @wraps(command)
        def placed(*args: object, data_dir: Path, **parameters: object) -> object:
            if forwarding.has_container(data_dir):
                one_line_errors(forwarding.forward)(data_dir, forwarding.named_files())
            return command(*args, data_dir=data_dir, **parameters)

        return cast('F', option(placed))

    return decorate


OUTER_DATA_DIR = data_dir_option(partial(meant_data, only_shows=False))
"""The option for commands that are not forwarded, because they act on the container itself."""
OUTER_SHOWN_DATA_DIR = data_dir_option(partial(meant_data, only_shows=True), SHOWN_HELP)
DATA_DIR = _forwarded(OUTER_DATA_DIR)
SHOWN_DATA_DIR = _forwarded(OUTER_SHOWN_DATA_DIR)
"""The option for commands that change nothing."""
NEW_DATA_DIR = data_dir_option(_data_to_start)
"""The option for commands that may create a cluster."""
ALSO = {'create': 'up', 'start': 'up', 'stop': 'down', 'ls': 'list', 'remove': 'delete', 'rm': 'delete'}
"""The names that kind, k3d and minikube have for our verbs."""


class Verbs(SuggestingGroup):
    """A command group that also accepts the verbs of other tools."""

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        return super().get_command(ctx, ALSO.get(cmd_name, cmd_name))


def one_line_errors(command: Callable[..., None]) -> Callable[..., None]:
    """Make a command report an expected error as one sentence on standard error, with exit code 1."""

    @wraps(command)
    def guarded(*args: Any, **kwargs: Any) -> None:
        log.setup('kctl', level='warning', final=False)
        try:
            command(*args, **kwargs)
        except Exception as e:
            text = _sentence(causes(e)[0])
            if not text:
                raise
            print(f'kubeling: {text}{click.get_current_context().meta.get(_ADVICE, "")}', file=sys.stderr)
            raise SystemExit(getattr(causes(e)[0], 'exit_code', 1)) from None

    return guarded


def _sentence(e: BaseException) -> str:
    with imports.quickly():
        from kapi.storage.base import StorageError  # noqa: PLC0415
        from kclient.errors import ClientError  # noqa: PLC0415
        from knode.agent.discovery import JoinError  # noqa: PLC0415
        from kstore.errors import StoreError  # noqa: PLC0415
        from kstore.raft.errors import LogCorrupt  # noqa: PLC0415

    if isinstance(e, OSError) and e.strerror:
        return f'{e.filename}: {e.strerror}.' if e.filename else f'{e.strerror}.'
    return (
        str(e) if isinstance(e, ClusterError | ClientError | JoinError | StoreError | StorageError | LogCorrupt) else ''
    )


def require_outside() -> None:
    """Raise ClusterError inside `kctl shell`, where the machine's own network is out of reach."""
    context = os.environ.get(SHELL_VARIABLE)
    if context:
        raise ClusterError(f'this command does not work inside the network of {context}; leave `kctl shell` first.')


def loaded(data_dir: Path, env: Env) -> Layout:
    """The cluster of a directory, whether it runs or not. Raises ClusterError that names those that run elsewhere."""
    require_outside()
    layout = Layout.load(data_dir.resolve(), env)
    if layout is None:
        raise ClusterError(f'there is no cluster in {data_dir}{elsewhere(env)}.')
    return layout


def elsewhere(env: Env) -> str:
    """The text ` (…)` for an error message, with the directories of the clusters that run."""
    from kubeling.cluster.directory import supervisors  # noqa: PLC0415

    found = sorted({str(one.data) for one in supervisors.everywhere(env)})
    if not found:
        return '; `kctl cluster up` starts one, and `kctl cluster list` shows those in other directories'
    return f'; name its directory with --data-dir: {", ".join(found)}, or a stopped one of `kctl cluster list`'
