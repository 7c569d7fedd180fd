"""The conditions for which the steps of a scenario wait."""

import re
from collections.abc import Collection

from kcore.meta.objects import Obj, is_pod_finished, is_pod_ready, status_of
from tests.twin.pods.scenario import MAIN

ON_ITS_WAY = (None, 'ContainerCreating', 'PodInitializing')
"""The reasons of a waiting container that has met no obstacle."""
OBSTACLES = ('FailedMount', 'FailedCreatePodSandBox')
"""Events that explain a pod whose status shows no obstacle."""


def statuses(pod: Obj) -> dict[str, Obj]:
    """The statuses of all containers of a pod, by name."""
    lists = ('initContainerStatuses', 'containerStatuses', 'ephemeralContainerStatuses')
    return {status['name']: status for key in lists for status in status_of(pod).get(key, ())}


def is_passing_trouble(event: Obj) -> bool:
    """Whether an Event only says that a kubelet's cache of objects was not yet filled, or already dropped."""
    return bool(re.search(r'failed to sync \w+ cache|object \S+ not registered', event.get('message', '')))


def holds(condition: str, pod: Obj, events: Collection[Obj]) -> bool:
    """Whether a condition such as `restarts 1, ready` holds. Raises ValueError if there is no such condition."""
    return all(_holds(part.split(), pod, events) for part in condition.split(','))


def _holds(words: list[str], pod: Obj, events: Collection[Obj]) -> bool:
    containers = statuses(pod)
    match words:
        case ['now']:
            result = True
        case ['ready']:
            result = is_pod_ready(pod)
        case ['unready']:
            result = not is_pod_ready(pod)
        case ['ended']:
            result = is_pod_finished(pod)
        case ['phase', phase]:
            result = pod['status']['phase'] == phase
        case ['stuck']:
            reasons = [status['state'].get('waiting', {}).get('reason') for status in containers.values()]
            blocked = any(event['reason'] in OBSTACLES and not is_passing_trouble(event) for event in events)
            result = any(blocked or reason not in ON_ITS_WAY for reason in reasons)
        case ['running' | 'terminated' | 'waiting' as state, *name]:
            result = state in containers.get(''.join(name) or MAIN, {}).get('state', {})
        case ['restarts', count]:
            result = any(status['restartCount'] >= int(count) for status in containers.values())
        case ['reason', reason]:
            result = any(state.get('reason') == reason for c in containers.values() for state in c['state'].values())
        case ['event', reason]:
            result = any(event['reason'] == reason for event in events)
        case _:
            raise ValueError(f'there is no condition "{" ".join(words)}"')
    return result
