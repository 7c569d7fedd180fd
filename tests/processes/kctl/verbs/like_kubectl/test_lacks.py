"""The list of what only kubectl has agrees with kubectl's help."""

import re
import subprocess

import click
import pytest

from kctl.main import VERBS, cli
from kctl.verbs.lib import kubectl_only, overrides
from tests.support.kubectl import KUBECTL

pytestmark = pytest.mark.needs('kubectl')
NEWER = {'--as-user-extra', '--detach-keys', '--show-secrets', 'kuberc'}
"""What kubectl has gained since 1.34."""


def help_of(*words):
    text = subprocess.run([KUBECTL, *words], capture_output=True, text=True, check=True, timeout=60).stdout
    listed = ''.join(re.findall(r'(?m)^\S.*Commands.*:\n((?:  .*\n)+)', text))
    flags = re.findall(r'(?m)^    (?:(-\w), )?(--[\w-]+)=', text)
    return re.findall(r'(?m)^  ([\w-]+) ', listed), {name for pair in flags for name in pair if name}


def unknown(path, command):
    """The subcommands and flags of kubectl that `kctl` would take for typing mistakes."""
    subcommands, flags = help_of(*path, '--help')
    ours = {name for option in command.params for name in option.opts}
    yield from ((*path, flag) for flag in flags - ours - NEWER - {*kubectl_only.FLAGS[path[0]].split()})
    for name in subcommands:
        if name not in kubectl_only.SUBCOMMANDS.get(' '.join(path), '').split():
            yield from unknown((*path, name), command.commands[name])


@pytest.mark.parametrize('verb', kubectl_only.FLAGS)
def test_each_subcommand_and_flag_of_a_verb_is_either_there_or_listed(verb):
    assert list(unknown((verb,), cli.get_command(click.Context(cli), verb))) == []


def test_each_verb_and_global_flag_is_either_there_or_listed():
    assert {*help_of('--help')[0]} - {*VERBS, *kubectl_only.VERBS} <= NEWER
    assert {*VERBS}.isdisjoint(kubectl_only.VERBS)
    ours = {name for option in cli.params for name in option.opts}
    others = {flag for flag in help_of('options')[1] - ours - NEWER if not overrides.name_of(flag)}
    assert others <= {*kubectl_only.GLOBAL_FLAGS.split()}
