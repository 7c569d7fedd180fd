"""When a device's taint ends the pods of a claim, and what a DeviceTaintRule reports about that. Pure.

Source: pkg/controller/devicetainteviction.
"""

from collections.abc import Collection, Iterable, Iterator
from datetime import datetime, timedelta

from kcore.counts import counted
from kcore.meta.devices import tolerates
from kcore.meta.objects import Obj, namespace_of, spec_of
from kcore.meta.times import parse_time

CONDITION = 'EvictionInProgress'
TOLERATED_S_MAX = 100 * 365 * 86_400


def pool_of(part: Obj) -> str:
    """The key of a slice's pool."""
    return f'{spec_of(part)["driver"]}/{spec_of(part)["pool"]["name"]}'


def current_devices(pool: Collection[Obj]) -> Iterator[Obj]:
    """The devices in the slices of a pool's newest generation."""
    newest = max((spec_of(part)['pool']['generation'] for part in pool), default=0)
    for spec in map(spec_of, pool):
        yield from spec.get('devices') or () if spec['pool']['generation'] == newest else ()


def evicting(taints: Iterable[Obj] | None) -> list[Obj]:
    return [taint for taint in taints or () if taint['effect'] == 'NoExecute']


def tolerated_s(result: Obj, taint: Obj) -> int | None:
    """How long an allocated device may have a NoExecute taint; None for ever. The toleration must name that effect."""
    matching = (one for one in result.get('tolerations') or () if one.get('effect') and tolerates(one, taint))
    limits = [one.get('tolerationSeconds') for one in matching]
    return None if None in limits else min(max(0, min(limits, default=0)), TOLERATED_S_MAX)


def left_s(taint: Obj, tolerated: int, now: datetime) -> float:
    return (parse_time(taint['timeAdded']) - now + timedelta(seconds=tolerated)).total_seconds()


def progress(pending: Collection[Obj], evicted: int) -> tuple[str, str, str]:
    """The status, reason and message of a NoExecute rule's condition. pending: the pods that it has yet to evict."""
    done = f'{counted(evicted, "pod")} evicted since starting the controller.' if evicted else ''
    if not pending:
        return 'False', 'Completed' if evicted else 'NotStarted', done
    verb = 'needs' if len(pending) == 1 else 'need'
    need = f'{counted(len(pending), "pod")} {verb} to be evicted in {_namespaces(pending)}.'
    return 'True', 'PodsPendingEviction', f'{need} {done}'.rstrip()


def forecast(published: int, allocated: int, pods: Collection[Obj]) -> tuple[str, str, str]:
    """The status, reason and message of the condition of a rule with the effect None.

    It reports once what NoExecute would evict.
    """
    message = (
        f'{counted(published, "published device")} selected. {counted(allocated, "allocated device")} selected. '
        f'{counted(len(pods), "pod")} would be evicted in {_namespaces(pods)} if the effect was NoExecute. '
        'This information will not be updated again. Recreate the DeviceTaintRule to trigger an update.'
    )
    return 'False', 'NoEffect', message


def _namespaces(pods: Iterable[Obj]) -> str:
    count = len({*map(namespace_of, pods)})
    return '1 namespace' if count == 1 else f'{count} different namespaces'
