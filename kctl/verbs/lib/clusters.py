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
from kubeling.cluster.directory import started
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import SHELL_VARIABLE, Layout

AGENT_DATA = Path('.kubeling-agent')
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
    default: Path | Callable[[], Path], also: str = '', meant: Callable[[click.Context, Path], Path] | None = None
) -> Callable[[F], F]:
    """The option `--data-dir`. meant: may choose another directory."""

    def chosen(ctx: click.Context, option: click.Parameter, data: Path) -> Path:
        data = require_started(ctx, option, data)
        return meant(ctx, data) if meant else data

    text = f"The cluster's data, certificates and logs. Default: .kubeling{also}."
    return click.option('--data-dir', type=DIRECTORY, default=default, help=text, callback=chosen)


def require_started(ctx: click.Context, _option: click.Parameter, data: Path) -> Path:
    """The callback of `--data-dir`. It refuses a default directory that this user has not started."""
    is_default = ctx.get_parameter_source('data_dir') is click.core.ParameterSource.DEFAULT
    if (
        is_default
        and not ctx.resilient_parsing
        and not forwarding.data_inside()
        and started.is_foreign(data, Env.real())
    ):
        raise click.ClickException(
            f'you have not started {data} on this machine, and its files could run programs as you. '
            f'If you trust it, add --data-dir {data}; after one start, that is no longer needed.'
        )
    return data


def _usual_data() -> Path:
    usual = Path('.kubeling')
    return AGENT_DATA if (AGENT_DATA / 'cluster.json').exists() and not (usual / 'cluster.json').exists() else usual


def _data_of_kubeconfig(usual: Path, flags: GlobalFlags) -> Path | None:
    """The directory of the kubeconfig's cluster, if flags select it or the usual directory has no cluster."""
    with imports.quickly():
        from kubeling.cluster.directory import supervisors  # noqa: PLC0415

    env = Env.real()
    here = usual.resolve()
    is_in_use = (usual / 'cluster.json').exists() or any(one.data == here for one in supervisors.everywhere(env))
    if is_in_use and not (flags.kubeconfig or flags.context):
        return None
    found = supervisors.data_of(flags.files(), flags.context, env)
    return None if found == here else found


def meant_data(ctx: click.Context, usual: Path, *, only_shows: bool) -> Path:
    """Choose the data directory on which a command acts.

    A command that changes a cluster follows the kubeconfig only if flags select it. Otherwise a script's clean-up in
    an empty directory would stop whichever cluster the user's kubeconfig names.
    """
    inside = forwarding.data_inside()
    if inside:
        return inside
    flags = ctx.find_object(GlobalFlags) or GlobalFlags()
    is_given = ctx.get_parameter_source('data_dir') is click.core.ParameterSource.COMMANDLINE
    if is_given or ctx.resilient_parsing or not (found := _data_of_kubeconfig(usual, flags)):
        return usual
    if only_shows or flags.kubeconfig or flags.context:
        print(f"Using the kubeconfig's cluster in {found}.", file=sys.stderr)
        return found
    ctx.meta[_ADVICE] = f" For the kubeconfig's cluster, add --data-dir {shlex.quote(str(found))}"
    return usual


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


OUTER_DATA_DIR = data_dir_option(_usual_data, meant=partial(meant_data, only_shows=False))
"""The option for commands that are not forwarded, because they act on the container itself."""
OUTER_SHOWN_DATA_DIR = data_dir_option(
    _usual_data,
    ", or else that of the kubeconfig's cluster",
    meant=partial(meant_data, only_shows=True),
)
DATA_DIR = _forwarded(OUTER_DATA_DIR)
SHOWN_DATA_DIR = _forwarded(OUTER_SHOWN_DATA_DIR)
"""The option for commands that change nothing."""
PLAIN_DATA_DIR = data_dir_option(_usual_data)
"""The option that ignores the kubeconfig, for commands that may create a cluster."""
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
