"""The marks by which tracers and agents share facts."""

import contextlib
import secrets

import pytest

from knode.node.linux.loopback import AddressMarks, is_marked
from knode.runtime.shim.traced import hide_abstract_sockets
from tests.support.tracer.running import Fork


@pytest.mark.needs('landlock')
def test_a_confined_tracer_sees_the_marks_of_other_processes():
    name = secrets.token_hex(8)

    def run():
        hide_abstract_sockets()
        return is_marked(name), is_marked(f'{name}/other')

    marks = AddressMarks()
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(marks.clear)
        marks.add(name)
        assert Fork(run).result() == (True, False)
