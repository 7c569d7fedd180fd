"""Container attempts rebuilt from a pod's status, for a node that has lost its own records.

That happens after a restore on another machine, and when files are damaged. Without them a container that must not be
restarted would run again, and the API would refuse the pod's status. As in the kubelet, a container that was running
counts as killed. Source: kubelet_pods.go convertToAPIContainerStatuses.
"""

import signal
from collections.abc import Iterator
from dataclasses import replace

from kcore.meta.objects import Obj, status_of
from kcore.meta.times import parse_time
from knode.pods.paths import PodPaths
from knode.runtime.driver import NS_PER_SECOND, UNSEEN_REASON, ContainerRecord
from knode.runtime.facts import AttemptFacts
from knode.runtime.shim.oom import OOM_KILLED

STATUS_LISTS = ('initContainerStatuses', 'containerStatuses', 'ephemeralContainerStatuses')
UNKNOWN = {
    'exitCode': 137,
    'reason': 'ContainerStatusUnknown',
    'message': 'The container could not be located: the node has lost its record of it',
}


def witnessed(pod: Obj, paths: PodPaths) -> Iterator[ContainerRecord]:
    """The latest attempt of each container according to the pod's status. All of them count as ended."""
    for s in (s for key in STATUS_LISTS for s in status_of(pod).get(key) or () if s.get('containerID')):
        state = s.get('state') or {}
        name = s['name']
        attempt = s.get('restartCount', 0)
        if 'running' in state:
            end = state['running'] | UNKNOWN
        else:
            end = state.get('terminated') or (s.get('lastState') or {}).get('terminated') or UNKNOWN
        started_ns = _ns(end.get('startedAt'))
        yield ContainerRecord(
            s['containerID'].rpartition('/')[2],
            name,
            attempt,
            started_ns=started_ns,
            finished_ns=_ns(end.get('finishedAt')) or started_ns or 1,
            exit_code=end.get('exitCode', 0),
            reason=end.get('reason', ''),
            message=end.get('message', ''),
            log=str(paths.log(name, attempt)),
            facts=AttemptFacts(image_id=s.get('imageID', ''), sandbox='lost'),
        )


def with_witnessed(attempts: list[ContainerRecord], told: ContainerRecord) -> list[ContainerRecord]:
    """A container's last two attempts, taken from the node's records and from the pod's status."""
    if any(r.attempt == told.attempt or (r.running and r.attempt < told.attempt) for r in attempts):
        return [_with_reported_end(r, told) for r in attempts]
    return sorted([*attempts, told], key=lambda r: r.attempt)[-2:]


def _with_reported_end(record: ContainerRecord, told: ContainerRecord) -> ContainerRecord:
    """A record that says only "killed" or "unknown", with the end that the pod's status has for the same container.

    The node knows no more after a reboot: the control group that showed an OOM kill is gone, and a power cut may have
    taken the record's last write.
    """
    is_vague = record.reason == UNSEEN_REASON or (record.reason == 'Error' and record.signal == signal.SIGKILL)
    is_vague |= told.reason == OOM_KILLED and told.exit_code == record.exit_code and bool(record.finished_ns)
    is_known_better = told.reason != UNKNOWN['reason'] and (told.reason, told.exit_code) != ('Error', record.exit_code)
    if record.id != told.id or not (is_vague and is_known_better):
        return record
    if told.exit_code == record.exit_code:
        return replace(record, reason=told.reason)
    return replace(record, reason=told.reason, exit_code=told.exit_code, signal=0, finished_ns=told.finished_ns)


def _ns(stamp: str | None) -> int:
    return int(parse_time(stamp).timestamp()) * NS_PER_SECOND if stamp else 0
