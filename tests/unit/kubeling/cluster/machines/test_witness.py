"""The witness of tests/processes/cluster/test_disks.py finds what it is there for."""

from tests.support.kubeling.cluster.machines.witness import Witness


def test_a_run_that_goes_on_after_its_successor_began_is_a_violation_and_a_late_record_is_none():
    witness = Witness()
    first = witness.begin('db-0', 'a', [])
    witness.begin('db-0', 'b', [])
    assert witness.acknowledge('db-0', first, 'late', was_superseded=False)
    assert witness.violations == []
    witness.acknowledge('db-0', first, 'next', was_superseded=True)
    assert witness.violations == ['db-0 runs twice']


def test_a_missing_record_is_a_violation_unless_it_was_given_up():
    witness = Witness()
    run = witness.begin('db-0', 'a', [])
    for record in ('imaged', 'later'):
        witness.acknowledge('db-0', run, record, was_superseded=False)
    witness.give_up('a', but={'imaged'})
    witness.begin('db-0', 'a', ['imaged'])
    assert witness.violations == []
    witness.begin('db-0', 'a', [])
    assert witness.violations == ['db-0 at a has lost 1 acknowledged records']
