"""Reduces transcripts to observations: short texts on which two clusters can agree.

An observation's key is `KIND: TITLE`. The namespace, the registry and the pod's address are masked. Ids, timestamps,
the repetitions and order of Events, and the wording of the node's own messages are not compared.
"""

import hashlib
import itertools
import re
from collections.abc import Iterable, Iterator, Sequence

from kcore.meta.objects import Obj, deleting, is_pod_finished, is_pod_ready
from tests.twin.pods.conditions import is_passing_trouble, statuses
from tests.twin.pods.play import Transcript
from tests.twin.pods.scenario import MARK, Scenario

Observations = dict[str, str]

OF_PROGRAMS = ('inside', 'log', 'exec')
"""The kinds of observations that a simulated pod cannot have."""
AT_THE_END = 'at the end'
"""The title of a deleted pod's last status."""
NOTICES = (
    'SecurityNotEnforced',
    'SingleUser',
    'SysctlNotSet',
    'SystemCallRefused',
    'UnknownCapability',
    'VolumeOnDisk',
)
"""Events that only Kubeling has. They are an observation of their own, so that they hide no other difference."""
TEXT_MAX = 600
"""The length past which a text is shortened, and gets a checksum."""
_COMMAND = re.compile(rf'{MARK}begin\n(.*?){MARK}(exit \d+)\n', re.DOTALL)


def observe(scenario: Scenario, tries: Sequence[Transcript]) -> Observations:
    """The observations of all tries of a scenario."""
    if scenario.tries > 1:
        results = [(title, value) for one in tries for kind, title, value in one.results if kind == 'rate']
        return {f'rate: {title}': f'{results.count((title, True))}/{len(tries)}' for title, _ in results}
    [transcript] = tries
    found = itertools.chain(_of_steps(transcript), _of_logs(scenario, transcript), _of_life(scenario, transcript))
    return {key: _shortened(_masked(text, transcript)) for key, text in found}


def kind_of(key: str) -> str:
    return key.partition(':')[0]


def _of_steps(transcript: Transcript) -> Iterator[tuple[str, str]]:
    for kind, title, value in transcript.results:
        if kind == 'look':
            yield from _of_status(title, transcript.versions[value])
        else:
            yield f'{kind}: {title}', str(value)


def _of_logs(scenario: Scenario, transcript: Transcript) -> Iterator[tuple[str, str]]:
    for name, log in transcript.logs.items():
        if name in scenario.standard:
            for command, (output, code) in zip(scenario.standard[name], _COMMAND.findall(log), strict=False):
                yield f'inside: {name}, {command}', f'{code}: {output}'
        elif log:
            yield f'log: {name}', log


def _of_life(scenario: Scenario, transcript: Transcript) -> Iterator[tuple[str, str]]:
    """The observations of the pod's whole life."""
    versions = transcript.versions
    if not versions:
        return
    if not transcript.gone:
        yield 'missed: gone', 'never'
    looked_at = [versions[value] for kind, _, value in transcript.results if kind == 'look']
    if not any(map(is_pod_finished, looked_at)):
        yield from _of_status(AT_THE_END, versions[-1])
    # A kubelet looks once a second, so it is chance whether it shows a program that ends by itself as running.
    # The same holds for short spells of being unready. scenarios/races.yaml compares both as rates.
    if scenario.stays:
        alive = [pod for pod in versions if not deleting(pod)]
        phases = _sequence(pod['status']['phase'] for pod in alive)
        yield 'sequence: until the deletion', f'{phases}, {"and" if any(map(is_pod_ready, alive)) else "never"} Ready'
    events = sorted(set(map(_event, _lasting(transcript.events.values()))))
    notices = [event for event in events if event.split()[1] in NOTICES]
    yield 'events: all', ', '.join(event for event in events if event not in notices)
    if notices:
        yield 'events: notices', ', '.join(notices)


def _lasting(events: Iterable[Obj]) -> Iterator[Obj]:
    """The Events that are not chance. A probe may or may not meet a container that is being stopped."""
    stopping = False
    for event in events:
        stopping = stopping or event['reason'] == 'Killing'
        if not is_passing_trouble(event) and not (stopping and event['reason'] == 'Unhealthy'):
            yield event


def _of_status(title: str, pod: Obj) -> Iterator[tuple[str, str]]:
    containers = [f'{name} {_container(status)}' for name, status in statuses(pod).items()]
    yield f'status: {title}', '; '.join([_words(_phase(pod), pod['status'].get('reason')), *containers])
    conditions = [_words(f'{c["type"]}={c["status"]}', c.get('reason')) for c in pod['status'].get('conditions', ())]
    yield f'conditions: {title}', ', '.join(conditions)


def _phase(pod: Obj) -> str:
    return _words(pod['status']['phase'], is_pod_ready(pod) and 'and Ready')


def _container(status: Obj) -> str:
    return _words(
        _state(status['state']),
        status.get('started') and 'started',
        status['ready'] and 'ready',
        status['restartCount'] and f'restarts={status["restartCount"]}',
        status.get('lastState') and f'(last {_state(status["lastState"])})',
    )


def _state(state: Obj) -> str:
    name, details = next(iter(state.items()), ('unknown', {}))
    of_the_program = details.get('reason') in ('Completed', 'Error') and details.get('message')
    return _words(
        name, details.get('reason'), str(details.get('exitCode', '')), of_the_program and repr(of_the_program)
    )


def _event(event: Obj) -> str:
    container = event['involvedObject'].get('fieldPath', '').partition('{')[2].rstrip('}')
    return _words(event['type'], event['reason'], container)


def _words(*words: object) -> str:
    return ' '.join(str(word) for word in words if word)


def _sequence(values: Iterable[str]) -> str:
    return ' > '.join(value for value, _ in itertools.groupby(values))


def _masked(text: str, transcript: Transcript) -> str:
    for placeholder, name in transcript.names.items():
        text = text.replace(name, placeholder)
    for address in {pod['status']['podIP'] for pod in transcript.versions if pod['status'].get('podIP')}:
        text = re.sub(rf'\b{re.escape(address)}\b', 'ADDRESS', text)
    return text


def _shortened(text: str) -> str:
    if len(text) <= TEXT_MAX:
        return text
    return f'{text[:100]}… ({len(text)} characters, {hashlib.sha256(text.encode()).hexdigest()[:8]})'
