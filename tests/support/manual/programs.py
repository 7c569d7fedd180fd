"""Gives a command line to the parser of its program, without running the program."""

import argparse
import contextlib
import io
import re
import runpy
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import click

from kctl.main import cli
from kctl.verbs.lib.flags import for_click
from kstore.standalone import sources
from tests.support.kubectl import KUBECTL
from tests.support.paths import ROOT

FOREIGN = {
    'the shell and its tools': {
        '.',
        'cat',
        'cd',
        'cp',
        'curl',
        'cut',
        'echo',
        'eval',
        'export',
        'git',
        'grep',
        'mkdir',
        'mktemp',
        'seq',
        'sleep',
        'sort',
        'which',
    },
    'installers, which need a network': {'apt-get', 'micromamba', 'npm', 'pip', 'uv', 'venv'},
    'test runners, whose options depend on their plugins': {'pytest'},
    'programs that a bare machine does not have': {
        'docker',
        'etcdctl',
        'helm',
        'kube-controller-manager',
        'kube-proxy',
        'kube-scheduler',
        'kubelet',
        'prometheus',
        'go',
        'make',
        'skopeo',
        'tilt',
    },
}
"""The programs whose arguments are not checked, by reason."""


class Refused(Exception):
    """The program does not exist, or would not accept the command line."""


class _Parsing(BaseException):
    """Ends a program when it is about to parse its arguments."""


def check(words: list[str], *, complete: bool) -> None:
    """Check a command line, or raise Refused.

    One in a sentence is not `complete`: it may have placeholders and gaps.
    """
    program, *args = words
    match Path(program).name or program, args:
        case known, _ if any(known in names for names in FOREIGN.values()):
            pass
        case 'kctl', _:
            _kctl(args, complete)
        case 'kind', _:
            _kctl(['kind', *args], complete)
        case 'kubectl', _:
            _kubectl(args)
        case 'kstore', _:
            _kstore(args, complete)
        case 'store', _:  # the shell function of operations.md
            check(['python', '-m', 'kstore', *args], complete=complete)
        case ('python3.14', rest) | ('python', ['-P', *rest]) | (('python' | 'python3'), ['-m', 'pdb', *rest]):
            check(['python', *rest], complete=complete)
        case (('python' | 'python3'), ['-m', module, *rest]):
            _module(module, rest, complete)
        case 'python', ['tour.py']:  # the blocks of first-store.md, which tests/processes/kstore/test_example.py runs
            pass
        case (('python' | 'python3'), [file, *rest]):
            _argparse(next(ROOT.glob(f'examples/*/{file}'), ROOT / file), rest, complete)
        case _:
            _script(ROOT / program, args, complete)


def _kctl(args: list[str], complete: bool) -> None:
    command = cli
    context = None
    while True:
        context = click.Context(command, context, **command.context_settings)
        is_group = isinstance(command, click.Group)
        options = {flag for option in command.get_params(context) for flag in (*option.opts, *option.secondary_opts)}
        if not complete and not (is_group and args and not args[0].startswith('-')):
            return _known_flags(args, options)
        try:
            _, rest, _ = command.make_parser(context).parse_args(for_click(context, args, until_word=is_group))
        except click.UsageError as e:
            raise Refused(e.format_message()) from e
        if not rest:
            return None
        if not is_group or (verb := command.get_command(context, rest[0])) is None:
            raise Refused(f'{rest[0]} is no verb or argument of {command.name}')
        command = verb
        args = rest[1:]


def _kstore(args: list[str], complete: bool) -> None:
    if args and not args[0].startswith('-'):
        return check(['python', '-m', 'kstore', *args], complete=complete)
    return _known_flags(args, {f'--{name}' for name in (*sources.SUPPORTED, *sources.FIXED, 'help', 'version')})


def _kubectl(args: list[str]) -> None:
    """kubectl parses all flags before it obeys `--help`. The last word is the value of a flag that lacks one."""
    argv = [KUBECTL, '--help=true', '--kubeconfig=/nonexistent', *args, 'VALUE']
    done = subprocess.run(argv, env={}, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise Refused(done.stderr)


def _script(file: Path, args: list[str], complete: bool) -> None:
    """A shell script of the repository passes its arguments on to Python, or takes none."""
    if not file.is_file():
        raise Refused('the program is unknown; if it is not ours, list it in FOREIGN')
    passed = re.search(r'(?:bootstrap(?: --quick| --dev| --site)?|python) (.*) "\$@"', file.read_text())
    if passed:
        check(['python', *shlex.split(passed[1].replace('$root/', '')), *args], complete=complete and bool(args))
    elif args:
        raise Refused('the script takes no arguments')


def _module(module: str, args: list[str], complete: bool) -> None:
    path = ROOT / module.replace('.', '/')
    if module in ('kctl', 'pytest', 'venv'):
        check([module, *args], complete=complete)
    else:
        _argparse(path / '__main__.py' if path.is_dir() else path.with_suffix('.py'), args, complete)


def _argparse(file: Path, args: list[str], complete: bool) -> None:
    if not file.is_file():
        raise Refused(f'there is no {file}')
    if not args or not (file.name == '__main__.py' or 'argparse' in file.read_text()):
        _known_flags(args, set())  # without a parser to stop it, the script would run
        return
    method, parser, given = _parser(file, args)
    if not complete and method != 'parse_known_args':
        _known_flags(args, set(_options(parser)))
        return
    with contextlib.redirect_stderr(io.StringIO()) as complaint:
        try:
            getattr(parser, method)(given)
        except SystemExit as e:
            raise Refused(complaint.getvalue().splitlines()[-1:]) from e


def _parser(file: Path, args: list[str]) -> tuple[str, argparse.ArgumentParser, list[str]]:
    """Runs a program up to its first call of argparse, and returns that call."""

    def stop(method: str) -> Any:
        def parse(parser: argparse.ArgumentParser, given: list[str] | None = None) -> None:
            raise _Parsing(method, parser, args if given is None else given)

        return mock.patch.object(argparse.ArgumentParser, method, parse)

    as_script = mock.patch.multiple(sys, argv=[str(file), *args], path=[*sys.path, str(file.parent)])
    try:
        with stop('parse_args'), stop('parse_known_args'), stop('parse_intermixed_args'), as_script:
            runpy.run_path(str(file), run_name='__main__')
    except _Parsing as call:
        return call.args
    raise Refused('the program has no parser')


def _options(parser: argparse.ArgumentParser) -> Iterator[str]:
    for action in parser._actions:
        yield from action.option_strings
        for verb in action.choices.values() if isinstance(action, argparse._SubParsersAction) else ():
            yield from _options(verb)


def _known_flags(args: list[str], options: set[str]) -> None:
    own = args[: args.index('--')] if '--' in args else args
    unknown = {flag[0] for arg in own if (flag := re.match(r'--[\w-]+|-\w', arg))} - options
    if unknown:
        raise Refused(f'there is no option {min(unknown)}')
