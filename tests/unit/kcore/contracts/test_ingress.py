"""The conditions that are written to the objects of Gateway API."""

from datetime import UTC, datetime

from kcore.contracts.ingress import ConditionVerdict, build_conditions

BEFORE = '2020-01-01T00:00:00Z'


def test_the_conditions_of_other_controllers_stay_and_only_a_changed_status_gets_a_new_time():
    old = [
        {'type': kind, 'status': 'True', 'lastTransitionTime': BEFORE}
        for kind in ('Accepted', 'Programmed', 'Conflicted', 'example.com/Checked')
    ]
    verdicts = {'Accepted': ConditionVerdict(), 'Programmed': ConditionVerdict(False, 'Pending', 'no address')}
    new = build_conditions({'metadata': {'generation': 3}}, old, verdicts, datetime(2026, 1, 1, tzinfo=UTC))
    assert [(c['type'], c['status'], c.get('reason'), c['lastTransitionTime']) for c in new] == [
        ('Accepted', 'True', 'Accepted', BEFORE),
        ('Programmed', 'False', 'Pending', '2026-01-01T00:00:00Z'),
        ('example.com/Checked', 'True', None, BEFORE),
    ]
