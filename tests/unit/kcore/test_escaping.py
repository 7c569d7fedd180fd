"""Text that others wrote cannot rewrite the user's screen."""

import io
import sys

import pytest

from kcore.escaping import escape_output, for_terminal, raw

TEXT = 'é\t\x1b[2J\r\x07\x9b\n'
ESCAPED = 'é\t^[[2J\\r\\u0007\\u009b\n'


def test_control_characters_are_spelled_out_apart_from_tabs_and_line_feeds():
    assert for_terminal(TEXT) == ESCAPED


@pytest.mark.parametrize('name', ['stdout', 'stderr'])
def test_output_is_escaped_outside_raw_and_each_line_still_appears_at_once(name):
    screen = io.BytesIO()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sys, 'stdout', None)
        patch.setattr(sys, 'stderr', None)
        patch.setattr(sys, name, io.TextIOWrapper(screen, 'utf-8', line_buffering=True))
        escape_output()
        stream = getattr(sys, name)
        assert [sys.stdout, sys.stderr].count(None) == 1, 'a closed descriptor stays without a stream'
    with raw():
        stream.write(TEXT)
    assert stream.write(TEXT) == len(TEXT)
    assert screen.getvalue().decode() == TEXT + ESCAPED
