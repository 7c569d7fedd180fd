"""Checks of table.txt itself, the list of command lines that `kctl` shares with kubectl."""

from collections.abc import Iterator

import click

from kctl.main import cli
from kctl.verbs.create import ALIASES
from tests.support.kctl.verbs.like_kubectl import rig

ROWS = list(rig.rows())
VERBS = (
    'annotate', 'api-resources', 'api-versions', 'apply', 'cluster-info', 'cordon', 'create', 'delete', 'describe',
    'exec', 'expose', 'get', 'label', 'logs', 'patch', 'port-forward', 'rollout', 'run', 'scale', 'top', 'uncordon',
    'version', 'wait', 'auth', 'config', 'set', 'cp', 'drain', 'events', 'explain', 'proxy', 'replace', 'taint',
)  # fmt: skip
COMMON = {
    'create': ('save_config', 'field_manager', 'validate', 'dry_run', 'output'),
    'set': ('files', 'recursive', 'selector', 'all_', 'local', 'field_manager', 'dry_run', 'output'),
}


def test_the_table_is_large_and_few_rows_behave_differently():
    assert len({row.line for row in ROWS}) == len(ROWS) >= 300
    assert sum(bool(row.differs - {'says'}) for row in ROWS) < len(ROWS) / 25


def _commands(path: tuple[str, ...], command: click.Command) -> Iterator[tuple[tuple[str, ...], click.Command]]:
    yield path, command
    for name, below in command.commands.items() if isinstance(command, click.Group) else ():
        yield from _commands((*path, name), below)


def _unaliased(step: list[str]) -> list[str]:
    return [step[0], ALIASES.get(step[1], step[1]), *step[2:]] if step[0] == 'create' and step[1:] else step


def test_every_flag_of_every_verb_occurs_in_the_table():
    """A flag that all subcommands of `create` or of `set` have is one piece of code, so one of them will do."""
    steps = [_unaliased(step) for row in ROWS for step in row.steps]
    everywhere = {name for option in cli.params for name in option.opts}
    missing = []
    for verb in VERBS:
        for path, command in _commands((verb,), cli.get_command(click.Context(cli), verb)):
            for option in command.params:
                start = path[:1] if option.name in COMMON.get(verb, ()) else path
                where = steps if everywhere & {*option.opts} else [s for s in steps if tuple(s[: len(start)]) == start]
                used = {word.partition('=')[0] for step in where for word in step}
                if isinstance(option, click.Option) and used.isdisjoint(option.opts):
                    missing.append(' '.join([*path, option.opts[-1]]))
    assert missing == []
