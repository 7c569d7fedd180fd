"""Computes the trigger time of Endpoints and EndpointSlices: when the change happened that caused their update.

kube-proxy measures its delay from it.

Source: k8s.io/endpointslice/util/trigger_time_tracker.go.
"""

from collections.abc import Iterable

from kcontrol.controller import Ctx
from kcore.meta.objects import Obj, get_condition, key_of, name_of

TRIGGER_TIME = 'endpoints.kubernetes.io/last-change-trigger-time'


def trigger_time(c: Ctx, service: Obj, pods: Iterable[Obj]) -> str | None:
    """The earliest of the Service's creation and its pods' changes of readiness that the last call did not see."""
    times = {name_of(pod): at for pod in pods if (at := (get_condition(pod, 'Ready') or {}).get('lastTransitionTime'))}
    created = times[''] = str(service['metadata']['creationTimestamp'])
    before = _seen(c).get(key_of(service))
    _seen(c)[key_of(service)] = times
    if before is None:
        return created
    return min((at for name, at in times.items() if at > before.get(name, '')), default=None)


def forget_triggers(c: Ctx, key: str) -> None:
    _seen(c).pop(key, None)


def _seen(c: Ctx) -> dict[str, dict[str, str]]:
    seen: dict[str, dict[str, str]] = c.state.setdefault('triggers', {})
    return seen
