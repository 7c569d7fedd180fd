"""The advice for words that are no command of `kctl`."""

import re

import click
import pytest

from kctl.main import cli, main
from kctl.verbs.lib.suggestions import HABITS, SuggestingGroup


@pytest.fixture
def said(capfd, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)  # the checkout may hold the cluster of ./scripts/up
    monkeypatch.setenv('KUBECONFIG', '/none')
    monkeypatch.setenv('XDG_CACHE_HOME', str(tmp_path))

    def run(line):
        assert main(line.split()) == 1
        return capfd.readouterr().err

    return run


@pytest.mark.parametrize(
    ('line', 'commands'),
    [
        ('up', ['cluster up']), ('start', ['cluster up']), ('stop', ['cluster down']),
        ('restart', ['cluster restart', 'rollout restart']), ('kubeconfig', ['cluster kubeconfig']),
        ('cluster backup', ['backup']), ('image list', ['image ls']), ('image import a.tar', ['image load']),
        ('token rm a', ['token delete']), ('cluster stauts', ['cluster status']), ('aply', ['apply']),
        ('get clusters', ['cluster list']), ('delete cluster', ['cluster delete']), ('etcd-snapshot save', ['backup']),
        ('cluster state', ['cluster status']), ('cluster replay', []), ('cluster skill', []), ('store delete', []),
        ('create cluster --name a', ['cluster up']), ('cluster delete a', ['cluster list']),
        ('gte', ['get']), ('create sceret', ['create secret']),
        ('restored', ['store']), ('select', []), ('rollout redo', []),
    ],
)  # fmt: skip
def test_a_wrong_word_gets_the_right_commands_and_no_dangerous_one(said, line, commands):
    assert re.findall(r'`kctl ([a-z -]+?)[` ]*(?:`|FILE)', said(line)) == commands


@pytest.mark.parametrize(
    ('line', 'advice'),
    [('image load app:1', '`kctl image build -t app:1 DIRECTORY`'), ('load docker-image a', '`kctl image load`')],
)
def test_the_name_of_an_image_is_answered_with_commands_that_need_no_docker(said, line, advice):
    assert advice in said(line)


def test_every_command_group_gives_advice_for_a_wrong_word():
    context = click.Context(cli)
    commands = [cli.get_command(context, name) for name in cli.list_commands(context)]
    assert [c.name for c in commands if isinstance(c, click.Group) and not isinstance(c, SuggestingGroup)] == []


def test_the_advice_names_only_commands_that_exist():
    for line in re.findall(r'[`|] ?kctl ([^`]*)`', ' '.join(HABITS.values())):
        command = cli
        words = line.split()
        while isinstance(command, click.Group):
            command = command.get_command(click.Context(command), words.pop(0))
        assert command is not None, line


@pytest.mark.parametrize('verb', ['apply', 'create', 'delete'])
def test_a_manifest_without_its_flag_is_answered_with_the_flag(said, verb):
    assert f'`kctl {verb} -f app.yaml`' in said(f'{verb} app.yaml')
