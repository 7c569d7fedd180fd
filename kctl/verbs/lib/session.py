"""A command's credentials, server and namespace, built lazily from its flags."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cached_property, partial, wraps
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from kclient.blocking.errors import CommandError, ObjectFailures
from kclient.errors import ApiError, ConfigError
from kcore import imports
from kcore.counts import counted
from kcore.meta.gvk import BadNameError
from kcore.meta.objects import Obj
from kctl.verbs.lib import completing, flags, kubectl_only, overrides
from kctl.verbs.lib.suggestions import SuggestingGroup

if TYPE_CHECKING:
    from kclient.blocking.discovery import Catalog
    from kclient.blocking.http import Http
    from kclient.kubeconfig import ClientConfig
    from kcore.meta.discovery import ServedResource


class Verb(click.Command):
    """A command that reads its flags as kubectl does."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        return super().parse_args(ctx, args if ctx.resilient_parsing else flags.for_click(ctx, args))


class Family(SuggestingGroup):
    """A verb with subcommands, which may stand after a flag: `rollout -n x status`."""

    def __init__(self, *args: Any, aliases: Mapping[str, str] | None = None, **options: Any) -> None:
        super().__init__(*args, **options)
        self.aliases = aliases or {}
        """The subcommands by their other names."""

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        return self.commands.get(self.aliases.get(cmd_name, cmd_name))

    def advice_without_match(self, ctx: click.Context) -> str:
        return f'The commands are {", ".join(self.list_commands(ctx))}.'

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        at = flags.first_word(args, self.params)
        if at is not None:
            kubectl_only.refuse(ctx.command_path, [args[at]])
            args = [self.aliases.get(args[at], args[at]), *args[:at], *args[at + 1 :]]
        elif args and not ctx.resilient_parsing:
            args = flags.for_click(ctx, args)
        return super().parse_args(ctx, args)


REQUESTS_LEVEL = 6
"""The value of -v from which kubectl logs each request."""
COMMAND_LINE_KEY = 'kctl.words'
"""Key of `click.Context.meta`: the whole command line, without the program."""
GLOBAL = ('kubeconfig', 'context', 'namespace', 'as_user', 'as_group')
"""The fields of `GlobalFlags` that are also the names of options."""
GLOBAL_OPTIONS: Callable[[Any], Any] = flags.together(
    click.option('--kubeconfig', shell_complete=completing.files, help='Path to the kubeconfig file.'),
    click.option('--context', shell_complete=completing.contexts, help='Name of the kubeconfig context to use.'),
    click.option('-n', '--namespace', shell_complete=completing.namespaces, help='Namespace of this request.'),
    click.option('--as', 'as_user', help='User to impersonate.'),
    click.option('--as-group', multiple=True, help='Group to impersonate; may be repeated.'),
)


@dataclass(slots=True)
class GlobalFlags:
    """Global flags; None is "not given"."""

    kubeconfig: str | None = None
    context: str | None = None
    namespace: str | None = None
    as_user: str | None = None
    as_group: tuple[str, ...] = ()
    overrides: overrides.Given = field(default_factory=dict)

    def over(self, outer: GlobalFlags) -> GlobalFlags:
        """These flags, completed by those given before the verb."""
        return GlobalFlags(
            self.kubeconfig or outer.kubeconfig,
            self.context or outer.context,
            outer.namespace if self.namespace is None else self.namespace,
            self.as_user or outer.as_user,
            self.as_group or outer.as_group,
            self.overrides,
        )

    def files(self) -> list[Path]:
        """The kubeconfig to use: --kubeconfig, $KUBECONFIG, the project's or ~/.kube/config; empty if none.

        Raises CommandError.
        """
        with imports.quickly():  # only commands that need a kubeconfig pay for these
            from kcore.env import Env  # noqa: PLC0415
            from kubeling.cluster.directory import kubeconfigs  # noqa: PLC0415
            from kubeling.cluster.errors import ClusterError  # noqa: PLC0415

        env = Env.real()
        names = [self.kubeconfig] if self.kubeconfig else os.environ.get('KUBECONFIG', '').split(os.pathsep)
        try:
            if named := [kubeconfigs.checked(Path(name), env) for name in names if name]:
                return named
            if local := kubeconfigs.of_project(env):
                return [local]
        except (ClusterError, ConfigError) as e:
            raise CommandError(str(e)) from None
        return [home_file()] if home_file().exists() else []


def home_file() -> Path:
    return Path.home() / '.kube' / 'config'


def _why_stopped(flags: GlobalFlags) -> str:
    """A sentence that says how to start the kubeconfig's cluster, if it is on this machine and does not serve."""
    from kcore.env import Env  # noqa: PLC0415 — only a refused connection needs these
    from kubeling.cluster.directory import hints, supervisors  # noqa: PLC0415
    from kubeling.cluster.settings.layout import Layout  # noqa: PLC0415

    env = Env.real()
    data = supervisors.data_of(flags.files(), flags.context, env)
    if data is None:
        return ''
    layout = Layout.load_or_default(data, env)
    if running := supervisors.of(layout, env):
        if len(running) == 1 and (name := next(iter(running))).startswith('server-') and not layout.has_peers:
            second = hints.cluster(layout, f'server {2 if name == "server-1" else 1}')
            return f'Only {name} runs, and the store needs two of the three. Run `{second}` in a second terminal.'
        return ''
    return hints.stopped(layout)


@dataclass
class Session:
    """One command's connection to the API server, with its credentials, namespace and discovery."""

    flags: GlobalFlags = field(default_factory=GlobalFlags)
    command: str = 'kctl'
    """The command without its arguments. It is sent as the cause of writes."""
    failures: list[Exception] = field(default_factory=list)
    """The failures that `going_on` has noted. The command ends by reporting them, with exit code 1."""
    is_quiet: bool = False
    """Whether remarks are left out, as while the shell completes a word."""

    @contextmanager
    def going_on(self, doing: str = '', *, missing_ok: bool = False) -> Iterator[None]:
        """Note a failure with one object, so that the command goes on with the next."""
        try:
            yield
        except ApiError as e:
            if not (missing_ok and e.code == 404):
                e.add_note(doing)
                self.failures.append(e)
        except (CommandError, BadNameError) as e:
            self.failures.append(e)

    def kubeconfig_files(self) -> list[Path]:
        """The kubeconfig. It is named if kubectl would take another."""
        is_chosen = self.flags.kubeconfig or os.environ.get('KUBECONFIG')
        files = self.flags.files()
        if not (is_chosen or self.is_quiet) and home_file().exists() and files != [home_file()]:
            warn(f'Using {files[0]}, where kubectl would use {home_file()}. Set KUBECONFIG to choose.')
        return files

    @cached_property
    def config(self) -> ClientConfig:
        with imports.quickly():  # only commands that talk to a server pay for these
            from kclient.kubeconfig import load  # noqa: PLC0415
            from kcore.env import Env  # noqa: PLC0415

        env = Env.real()
        try:
            files = self.kubeconfig_files()
            overridden = overrides.of_kubeconfig(self.flags.overrides)
            if files or overridden:
                return load(files, env, self.flags.context, overridden)
            from kclient.incluster import in_cluster  # noqa: PLC0415 — only in pods

            found = in_cluster(env)
        except ConfigError as e:
            raise CommandError(str(e)) from None
        if found is None:
            raise CommandError(
                'no kubeconfig: neither --kubeconfig nor KUBECONFIG is set, this project has no cluster, and there is '
                f'no {home_file()} (start a cluster with `kctl cluster up`)'
            )
        return found

    def close(self) -> None:
        if 'http' in self.__dict__:
            self.http.close()

    @cached_property
    def http(self) -> Http:
        with imports.quickly():
            from kclient.blocking.http import http_for_command  # noqa: PLC0415

        http = http_for_command(self.config, self.command, self.acting_as)
        given = self.flags.overrides
        if not given.keys() & {'server', 'cluster'}:
            http.why_refused = partial(_why_stopped, self.flags)
        if 'request-timeout' in given:
            from kubeling.text.durations import parse_seconds  # noqa: PLC0415

            http.timeout_s = max(0.0, parse_seconds(given['request-timeout']))
        level = given.get('v', '0')
        if not level.isdecimal():
            raise CommandError(f'invalid argument "{level}" for "-v, --v" flag: a number is expected')
        if int(level) >= REQUESTS_LEVEL:
            http.log = warn
        return http

    def check_warnings(self) -> None:
        """With --warnings-as-errors, raise CommandError if the server has sent warnings."""
        count = len(self.http.warnings) if 'http' in self.__dict__ else 0
        if count and self.flags.overrides.get('warnings-as-errors') == 'true':
            raise CommandError(f'{counted(count, "warning")} received')

    @property
    def acting_as(self) -> tuple[tuple[str, str], ...]:
        uid = self.flags.overrides.get('as-uid', '')
        if (uid or self.flags.as_group) and not (
            self.flags.as_user or 'Impersonate-User' in dict(self.config.acting_as)
        ):
            raise CommandError(f'{"--as-uid" if uid else "--as-group"} needs --as')
        for name in (self.flags.as_user or '', uid, *self.flags.as_group):
            if not name.isprintable():
                raise CommandError(f'{name!a} cannot be the name of a user or a group')
        asked = [('Impersonate-User', self.flags.as_user)] if self.flags.as_user else []
        asked += [('Impersonate-Group', group) for group in self.flags.as_group]
        asked += [('Impersonate-Uid', uid)] if uid else []
        replaced = dict(asked)  # each flag replaces only its own field of the kubeconfig
        return (*asked, *(header for header in self.config.acting_as if header[0] not in replaced))

    @cached_property
    def catalog(self) -> Catalog:
        with imports.quickly():
            from kclient.blocking.discovery import discover  # noqa: PLC0415

        return discover(self.http)

    @property
    def namespace(self) -> str:
        return self.flags.namespace or self.config.namespace

    def namespace_for(self, known: ServedResource) -> str | None:
        return self.namespace if known.resource.namespaced else None

    def items(
        self, known: ServedResource, *, all_namespaces: bool = False, labels: str = '', fields: str = ''
    ) -> list[Obj]:
        """A list, with apiVersion and kind in each item."""
        where = None if all_namespaces else self.namespace_for(known)
        body = self.http.get(known.resource.path(where), {'labelSelector': labels, 'fieldSelector': fields})
        items: list[Obj] = body.get('items') or []
        return [{'apiVersion': known.resource.api_version, 'kind': known.resource.kind, **i} for i in items]


def with_session(command: Callable[..., int | None]) -> Callable[..., int | None]:
    """Add the global flags to a verb, and pass it a Session as its first argument. They may also precede the verb."""

    @GLOBAL_OPTIONS
    @click.pass_context
    @wraps(command)
    def run(context: click.Context, /, **kwargs: Any) -> int | None:
        inner = GlobalFlags(
            **{name: kwargs.pop(name) for name in GLOBAL}, overrides=context.meta.get(overrides.KEY, {})
        )
        outer = context.obj if isinstance(context.obj, GlobalFlags) else GlobalFlags()
        session = Session(inner.over(outer), context.command_path)
        try:
            with session.going_on():
                code = command(session, **kwargs)
                session.check_warnings()
        finally:
            session.close()
        if session.failures:
            raise session.failures[0] if len(session.failures) == 1 else ObjectFailures(session.failures)
        return code

    decorated: Callable[..., int | None] = run
    return decorated


def for_completion(ctx: click.Context) -> Session:
    """The session of a half-typed command. It is quiet, and its requests end soon."""
    outer, inner = (GlobalFlags(**{name: each.params[name] for name in GLOBAL}) for each in (ctx.find_root(), ctx))
    inner.overrides = {'request-timeout': completing.TIMEOUT}
    return Session(inner.over(outer), is_quiet=True)


def say(text: str) -> None:
    """Print a line on standard output, and flush it."""
    print(text, flush=True)


def warn(text: str) -> None:
    print(text, file=sys.stderr, flush=True)
