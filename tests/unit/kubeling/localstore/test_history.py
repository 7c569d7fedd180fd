"""How a recorded call is shown."""

import pytest

from kubeling.localstore.history import NEVER, TEXT_MAX, Operation, brief


@pytest.mark.parametrize(('length', 'end'), [(TEXT_MAX - 2, "x'"), (TEXT_MAX - 1, 'xx…')])
def test_a_value_is_cut_only_beyond_the_limit(length, end):
    assert brief('x' * length) == f"'{'x' * (TEXT_MAX - 3)}{end}"


@pytest.mark.parametrize(('end', 'result', 'said'), [(2, 7, '7'), (NEVER, None, 'unknown')])
def test_a_call_is_shown_with_the_options_that_are_set_and_its_outcome(end, result, said):
    call = Operation('client 1', 'put', (b'a', b'1'), 1, end, result, {'lease': 5, 'prev_kv': False})
    assert str(call) == f"client 1: put(b'a', b'1', lease=5) -> {said}"
