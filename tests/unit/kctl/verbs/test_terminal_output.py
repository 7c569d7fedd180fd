"""What a terminal gets in place of a pipe: the progress of a pull, and a page of the manual."""

import json
import os
import sys
from types import SimpleNamespace

import pytest

from kctl.main import main
from kctl.verbs.image_nodes import Node, pull_image
from knode.node.errors import ImageError

PROGRESS = [(0.05, 'early'), (0.1, 'a'), (1, 'b'), (2, 'c'), (3, 'c'), (3.5, 'd'), (9, 'd')]
"""The messages of a node, each with its time."""


def pull(monkeypatch, *last):
    def lines(path, params, *, body):
        for clock.now, text in PROGRESS:
            yield json.dumps({'progress': text})
        yield from map(json.dumps, last)

    clock = SimpleNamespace(now=0, monotonic=lambda: clock.now)
    monkeypatch.setattr('kctl.verbs.image_nodes.RealClock', lambda: clock)
    pull_image('app', Node(SimpleNamespace(lines=lines), 'n', 'amd64'))


@pytest.mark.parametrize(
    ('is_terminal', 'shown'),
    [(False, 'n: app: c\nn: app: d\n'), (True, ''.join(f'n: app: {text}\x1b[K\r' for text in 'abcd') + '\x1b[K')],
    ids=['log', 'terminal'],
)
def test_progress_is_one_line_at_a_terminal_and_a_few_in_a_log(monkeypatch, capsys, is_terminal, shown):
    monkeypatch.setattr(sys.stderr, 'isatty', lambda: is_terminal)
    pull(monkeypatch, {'id': 'sha256:0'})
    assert capsys.readouterr() == ('n: pulled app\n', shown)


@pytest.mark.parametrize(('last', 'error'), [([{'error': 'denied'}], 'denied'), ([], 'the node closed the connection')])
def test_a_pull_that_ends_without_an_image_fails(monkeypatch, capsys, last, error):
    with pytest.raises(ImageError, match=f'^{error}$'):
        pull(monkeypatch, *last)
    assert capsys.readouterr().out == ''


@pytest.mark.parametrize(('height', 'printed', 'paged'), [(3, 'a\nb\n', []), (2, '', ['a\nb\n'])])
def test_a_page_goes_to_the_pager_unless_it_fits_above_the_prompt(monkeypatch, capsys, *, height, printed, paged):
    pager = []
    monkeypatch.setattr(sys.stdout, 'isatty', lambda: True)
    monkeypatch.setattr('shutil.get_terminal_size', lambda *_: os.terminal_size((80, height)))
    monkeypatch.setattr('kctl.manual.terminal.formatted', lambda markdown, columns: 'a\nb\n')
    monkeypatch.setattr('click.echo_via_pager', pager.append)
    assert main(['help', 'own-cluster']) == 0
    assert (capsys.readouterr().out, pager) == (printed, paged)
