"""The progress of a start, on a terminal and in a file."""

import sys

import pytest

from kcore.env import Env
from kubeling.cluster.reports.progress import Progress


@pytest.mark.parametrize(('is_terminal', 'written'), [(True, '\r\x1b[Kready\n'), (False, 'ready\n')])
def test_only_on_a_terminal_a_line_erases_the_counting_one_before_it(monkeypatch, capsys, is_terminal, written):
    monkeypatch.setattr(sys.stderr, 'isatty', lambda: is_terminal)
    Progress(Env.real()).say('ready')
    assert capsys.readouterr() == ('', written)
