"""kubectl's syntax of flags, and the flags that several verbs share.

Source: the README of spf13/pflag, "Command line flag syntax".
"""

import contextlib
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import click

from kclient.blocking.errors import UnsupportedUsage
from kctl.verbs.lib import completing, kubectl_only, overrides

TRUE = ('1', 't', 'T', 'true', 'True', 'TRUE')
FALSE = ('0', 'f', 'F', 'false', 'False', 'FALSE')
SWITCHES = (
    '-A',
    '-h',
    '--help',
    '--version',
    *(f'--{name}' for name, flag in overrides.FLAGS.items() if flag.is_switch),
)
"""The flags without a value that may precede a verb or a subcommand."""
BEFORE_DASHES = 'kctl.before_dashes'
"""Key of `click.Context.meta`: how many arguments stand before `--`. Absent without one."""


class Option(click.Option):
    """An option whose value is optional: alone it means `alone`, and it never takes the next word."""

    def __init__(self, *args: Any, alone: str, **options: Any) -> None:
        super().__init__(*args, **options)
        self.alone = alone


@contextlib.contextmanager
def refusing_bad_values() -> Iterator[None]:
    """Turn a parser's ValueError into the refusal of a flag's value, with the error's text as the reason.

    Click does not catch that error in a callback. In a flag's type it does, but its older releases drop the text.
    """
    try:
        yield
    except ValueError as e:
        raise click.BadParameter(str(e)) from None


def for_click(ctx: click.Context, args: Sequence[str], *, until_word: bool = False) -> list[str]:
    """Rewrite arguments so that click reads them as kubectl would: `-o=name`, `--wait=0`, the last `--all` counts.

    until_word: flags end at the first other word, which names a verb. Raises click.UsageError, Lacking.
    """
    known = [option for option in ctx.command.get_params(ctx) if isinstance(option, click.Option)]
    options = {name: option for option in known for name in (*option.opts, *option.secondary_opts)}
    valued: list[str] = []
    switches: dict[click.Option, list[str]] = {}
    words: list[str] = []
    rest = deque(args)
    while rest and not (until_word and words):
        arg = rest.popleft()
        if arg == '--':
            ctx.meta[BEFORE_DASHES] = len(words)
            break
        if not arg.startswith('-') or arg == '-':
            words.append(arg)
            continue
        name = arg.partition('=')[0] if arg.startswith('--') else arg[:2]
        option = options.get(name)
        if option is None and overrides.name_of(name) and kubectl_only.shares(ctx.command_path):
            _override(ctx, name, arg[len(name) :], rest)
            continue
        if option is None:
            kubectl_only.refuse(ctx.command_path, words, name)
            text = f'flag: {name}' if arg.startswith('--') else f"shorthand flag: '{name[1]}' in {arg}"
            raise click.UsageError(f'unknown {text}', ctx)
        value = _value(ctx, option, name, arg[len(name) :], rest)
        if not option.is_flag:
            valued += [name, value]
        else:
            is_on = _is_true(ctx, name, value) == (name in option.opts)
            switches[option] = (option.opts if is_on else option.secondary_opts)[:1]
    words += rest
    kubectl_only.refuse(ctx.command_path, words)
    return [*valued, *(name for names in switches.values() for name in names), *(['--', *words] if words else ())]


def _is_true(ctx: click.Context, name: str, value: str) -> bool:
    if value not in (*TRUE, *FALSE):
        raise click.UsageError(f'invalid argument "{value}" for "{name}" flag: true or false is expected', ctx)
    return value in TRUE


def _override(ctx: click.Context, name: str, attached: str, rest: deque[str]) -> None:
    """Read one of the global flags that are no options of click."""
    long_name = overrides.name_of(name)
    is_switch = overrides.FLAGS[long_name].is_switch
    value = _value(ctx, click.Option([name], is_flag=is_switch), name, attached, rest)
    ctx.meta.setdefault(overrides.KEY, {})[long_name] = str(_is_true(ctx, name, value)).lower() if is_switch else value


def first_word(args: Sequence[str], known: Sequence[click.Parameter] = ()) -> int | None:
    """The index of the word that names a verb or a subcommand, which flags may precede; None if there is none.

    Its own flags are unknown as yet. So, as in cobra, a flag is taken to have a value unless it is global or `known`.
    """
    valueless = (o for o in known if isinstance(o, Option) or (isinstance(o, click.Option) and o.is_flag))
    switches = (*SWITCHES, *(name for option in valueless for name in option.opts))
    is_value = False
    for at, arg in enumerate(args):
        if arg == '--':
            break
        if not (is_value or arg.startswith('-')):
            return at
        has_value = '=' in arg or (not arg.startswith('--') and len(arg) > 2)
        is_value = not (is_value or arg in switches or has_value)
    return None


def _value(ctx: click.Context, option: click.Option, name: str, attached: str, rest: deque[str]) -> str:
    if attached.startswith('='):
        return attached[1:]
    if option.is_flag:
        if attached:  # `-it`
            rest.appendleft(f'-{attached}')
        return 'true'
    if attached:
        return attached
    if isinstance(option, Option):
        return option.alone
    if not rest:
        shown = name if name.startswith('--') else f"'{name[1]}' in {name}"
        raise click.UsageError(f'flag needs an argument: {shown}', ctx)
    return rest.popleft()


def listed(ctx: click.Context, option: click.Parameter, values: Sequence[str]) -> tuple[str, ...]:
    """The callback of an option that may be repeated and takes a list with commas."""
    return tuple(part for value in values for part in value.split(',') if part)


def together[F: Callable[..., Any]](*options: Callable[[F], F]) -> Callable[[F], F]:
    def decorate(command: F) -> F:
        for option in reversed(options):
            command = option(command)
        return command

    return decorate


def without_effect[F: Callable[..., Any]](*names: str, switches: Sequence[str] = ()) -> Callable[[F], F]:
    """Hidden options for flags that kubectl accepts for a verb, and that do nothing there."""
    return together(
        *(click.option(name, is_flag=name in switches, hidden=True, expose_value=False) for name in (*names, *switches))
    )


def _no_kustomize(ctx: click.Context, option: click.Parameter, value: str | None) -> None:
    if value:
        raise UnsupportedUsage(
            f'kctl has no kustomize; `kubectl kustomize {value} | kctl {ctx.info_name} -f -` does it'
        )


ARGS = click.argument('args', nargs=-1, shell_complete=completing.objects)
FILES: Callable[[Any], Any] = together(
    click.option(
        '-f',
        '--filename',
        'files',
        multiple=True,
        callback=listed,
        shell_complete=completing.files,
        help='File, directory, URL or -.',
    ),
    click.option('-R', '--recursive', is_flag=True, help='Read subdirectories too.'),
)
KUSTOMIZE = click.option('-k', '--kustomize', hidden=True, expose_value=False, callback=_no_kustomize)
SELECTOR = click.option('-l', '--selector', default='', callback=lambda c, o, v: v.strip(), help='Label selector.')
FIELD_SELECTOR = click.option(
    '--field-selector', default='', callback=lambda c, o, v: v.strip(), help='Field selector.'
)
ALL = click.option('--all', 'all_', is_flag=True, help='All objects of the named types in the namespace.')
ALL_NAMESPACES = click.option('-A', '--all-namespaces', is_flag=True, help='Select in all namespaces.')
