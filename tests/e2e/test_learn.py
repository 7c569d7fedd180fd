"""The experiments of docs/learn.md, typed as the page shows them, on one cluster."""

from __future__ import annotations

import re
import shlex
import sys
from collections.abc import Iterator

import pytest

from tests.e2e.conftest import ROOT, LocalCluster

pytestmark = [pytest.mark.e2e, pytest.mark.needs('minutes')]
EXPERIMENTS = (ROOT / 'docs' / 'learn.md').read_text().split('\n## ')[1:]
STEP = re.compile(r'^\$ ((?:.*\\\n)*.*)\n((?:[^$`].*\n)*)', re.MULTILINE)
"""A command with its continuation lines, and the output below it."""


@pytest.fixture(scope='module')
def playground(tmp_path_factory: pytest.TempPathFactory, port_bases: Iterator[int]) -> Iterator[LocalCluster]:
    cluster = LocalCluster(tmp_path_factory.mktemp('learn') / '.kubeling', next(port_bases))
    cluster.settings['PYTHONPATH'] = str(ROOT)
    cluster.up()
    yield cluster
    cluster.down()


def typed(cluster: LocalCluster, command: str) -> str:
    """The output and errors of a command that is typed beside the data directory."""
    python, kubectl, folder = (shlex.quote(str(p)) for p in (sys.executable, cluster.kubectl_path, cluster.data.parent))
    prelude = f'kctl() {{ {python} -m kctl "$@"; }}; kubectl() {{ {kubectl} "$@"; }}; cd {folder}; exec 2>&1'
    return cluster.run('bash', '-c', f'{prelude}\n{command}').stdout


@pytest.mark.parametrize('text', EXPERIMENTS, ids=lambda text: text.partition('\n')[0])
def test_an_experiment_prints_what_the_page_shows(playground: LocalCluster, text: str) -> None:
    steps = STEP.findall(text)
    assert len(steps) == text.count('\n$ ') > 0
    for command, shown in steps:
        output = typed(playground, command)
        lines = (' '.join(line.split()) for line in output.splitlines())  # consumed in order
        for expected in shown.splitlines():
            pattern = re.escape(' '.join(expected.split())).replace('…', '.*')
            assert any(re.fullmatch(pattern, line) for line in lines), f'{command}\n{output}\nlacks: {expected}'
    assert [link for link in re.findall(r'\]\(\.\./(.*?)\)', text) if not (ROOT / link).exists()] == []
