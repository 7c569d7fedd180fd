"""What the shell is offered for a word."""

import pytest
from click.shell_completion import ShellComplete

from kctl.main import cli


def offers(line):
    *words, start = line.split(' ')
    found = ShellComplete(cli, {}, 'kctl', '_KCTL_COMPLETE').get_completions(words, start)
    return [item.value if item.type == 'plain' else item.type for item in found]


@pytest.mark.parametrize(
    ('line', 'expected'),
    [
        ('get deploy', ['deployments']),
        ('get deployments.', ['deployments.apps']),
        ('-n offered get cm o', ['one', 'other']),
        ('delete -n offered cm one o', ['other']),
        ('describe -n offered cm/on', ['cm/one']),
        ('set image -n offered cm/ot', ['cm/other']),
        ('logs -n offered ', ['talker']),
        ('exec -n offered talker ', []),
        ('cp -n offered tal', ['talker:']),
        ('cp -n offered talker:a exa', ['file']),
        ('explain deploy', ['deployments']),
        ('events -n offered --for cm/on', ['cm/one']),
        ('drain deploy', []),
        ('get pods -n off', ['offered']),
        ('config use-context ', ['kubeling']),
        ('apply -f exa', ['file']),
        ('create secret g', ['generic']),
        ('get nosuch ', []),
        ('--kubeconfig nosuch get ', []),
    ],
)
def test_kinds_names_namespaces_contexts_and_files_are_offered(kctl, line, expected):
    for command in (
        'create ns offered',
        'create cm one',
        'create cm other',
        'create sa default',
        'run talker --image=a',
    ):
        kctl('-n', 'offered', *command.split())
    assert offers(line) == expected
