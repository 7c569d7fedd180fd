"""Pods whose state is given in words, for the tables of the workloads' rules."""

from datetime import timedelta

from kcore.meta.times import format_time
from tests.support.kcontrol.fixtures import NOW

PHASES = {
    'unscheduled': 'Pending',
    'pending': 'Pending',
    'unknown': 'Unknown',
    'unready': 'Running',
    'fresh': 'Running',
    'ready': 'Running',
    'failed': 'Failed',
    'succeeded': 'Succeeded',
}
READY_FOR_S = {'fresh': 4, 'ready': 1000}
MIN_READY_S = 10
"""With this `minReadySeconds`, a `ready` pod is available, and a `fresh` one will be in 6 s."""


def before(seconds: float) -> str:
    return format_time(NOW - timedelta(seconds=seconds))


def pod_in(words: str, name: str, *, age: float = 3600, node: str = 'n') -> dict:
    """A pod in one of the `PHASES`. Further words: `terminating`, and `ready` for a condition that has outlived it."""
    state, *more = words.split()
    assert {*more} <= {'terminating', 'ready'}
    meta = {'name': name, 'namespace': 'default', 'uid': name, 'creationTimestamp': before(age)}
    if 'terminating' in more:
        meta['deletionTimestamp'] = before(0)
    since = [before(READY_FOR_S[word]) for word in words.split() if word in READY_FOR_S]
    conditions = [{'type': 'Ready', 'status': 'True', 'lastTransitionTime': time} for time in since]
    spec = {} if state == 'unscheduled' else {'nodeName': node}
    return {'metadata': meta, 'spec': spec, 'status': {'phase': PHASES[state], 'conditions': conditions}}
