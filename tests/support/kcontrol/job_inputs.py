"""Jobs and their pods for the tables of a Job's rules."""

from kcontrol.controllers.job.indexes import INDEX
from kcontrol.controllers.job.perindex import FAILURES, IGNORED
from kcontrol.controllers.job.plan import FINALIZER
from tests.support.kcontrol.pod_states import before, pod_in

IGNORE, FAIL_JOB, FAIL_INDEX = 41, 42, 43
"""The exit codes for which the `POLICY` has these actions."""
POLICY = {
    'podReplacementPolicy': 'Failed',
    'podFailurePolicy': {
        'rules': [
            {'action': action, 'onExitCodes': {'operator': 'In', 'values': [code]}}
            for action, code in (('Ignore', IGNORE), ('FailJob', FAIL_JOB), ('FailIndex', FAIL_INDEX))
        ]
    },
}


def job(completions=1, parallelism=1, *, status=None, restart='Never', **spec) -> dict:
    """A Job that has run for 100 s, unless it gets a status."""
    template = {'spec': {'restartPolicy': restart}}
    return {
        'metadata': {'name': 'j', 'namespace': 'default', 'uid': 'j'},
        'spec': {'completions': completions, 'parallelism': parallelism, 'template': template, **spec},
        'status': {'startTime': before(100)} if status is None else status,
    }


def indexed(*sizes, **spec) -> dict:
    return job(*sizes, completionMode='Indexed', **spec)


def per_index(*sizes, limit=1, **spec) -> dict:
    return indexed(*sizes, backoffLimitPerIndex=limit, **spec)


def exited(code=1, ago=3000, name='c') -> dict:
    return {'name': name, 'state': {'terminated': {'exitCode': code, 'finishedAt': before(ago)}}}


def pod(name, words, index=None, *, counted=False, code=1, ago=3000, age=3600, earlier=None, restarts=(0, 0, 0)):
    """A Job's pod, which has lost its finalizer if it is `counted`.

    code, ago:  how and when it ended, if it has.
    earlier:    the failures of its index before it, and the ignored ones.
    restarts:   those of its container, its sidecar and its init container.
    """
    made = pod_in(words, name, age=age)
    notes = {} if index is None else {INDEX: str(index)}
    if earlier:
        notes |= {FAILURES: str(earlier[0]), IGNORED: str(earlier[1])}
    made['metadata'] |= {'annotations': notes, 'finalizers': [] if counted else [FINALIZER]}
    made['spec']['initContainers'] = [{'name': 'sidecar', 'restartPolicy': 'Always'}, {'name': 'init'}]
    codes = {'Failed': code, 'Succeeded': 0}
    phase = made['status']['phase']
    if phase in codes:
        made['status']['containerStatuses'] = [exited(codes[phase], ago) | {'restartCount': restarts[0]}]
    elif words != 'unscheduled':
        main, *inits = ({'name': n, 'restartCount': r} for n, r in zip(('c', 'sidecar', 'init'), restarts, strict=True))
        made['status'] |= {'containerStatuses': [main], 'initContainerStatuses': inits}
    return made


def condition(kind, reason='Earlier', status='True', ago=50) -> dict:
    return {'type': kind, 'status': status, 'reason': reason, 'message': 'earlier', 'lastTransitionTime': before(ago)}


def having(*conditions, **fields) -> dict:
    """The status of a Job that has run for 100 s."""
    return {'startTime': before(100), 'conditions': [*conditions], **fields}


def uids(pods) -> str:
    return ' '.join(sorted(each['metadata']['uid'] for each in pods))
