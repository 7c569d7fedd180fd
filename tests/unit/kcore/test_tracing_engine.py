"""The loop of a tracer."""

import os
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

pytestmark = pytest.mark.needs('linux')


def test_a_turn_ends_although_a_thread_has_vanished_unreported(monkeypatch):
    """A first thread does that when an untraced one of its process calls exec."""
    from kcore.tracing.engine import TracingEngine  # it needs Linux

    waitpid = Mock(side_effect=[ChildProcessError(), AssertionError('the loop spins')])
    with monkeypatch.context() as patch:
        patch.setattr(os, 'waitpid', waitpid)
        TracingEngine(SimpleNamespace(at_filter=None), {7: None}).follow(wait=False)
    assert waitpid.call_count == 1
