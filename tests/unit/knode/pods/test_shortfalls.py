"""The warnings of a pod about what the sandbox could not give its containers."""

from knode.pods.reporter import _shortfalls
from knode.runtime.facts import AttemptFacts


def test_a_container_with_one_id_is_warned_of_what_no_tracer_gives_it_and_of_nothing_else():
    warnings = dict(_shortfalls(AttemptFacts(permissions_error='ptrace is refused', switch_error='su keeps root')))
    assert 'not checked, and its groups have no effect: ptrace is refused' in warnings['SingleUser']
    assert warnings['UserNotSwitched'].startswith('su keeps root. This node has one user id')
    assert 'uidmap' in warnings['SingleUser']
    assert list(_shortfalls(AttemptFacts(checks_permissions=True))) == []
