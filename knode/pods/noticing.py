"""When a container that was started counts as running, for its status and its probes. Pure.

A kubelet learns of a start at its next look at the runtime, which comes once a second. So a program that exits at once
is rarely shown as running, and its pod is rarely Ready. The agent learns of a start at once, and therefore waits for
`NOTICE_S`. That delays only the report: the pod's next container starts without it.
At Kubernetes' pace the pod's whole worker waits for such a look.
Source: pkg/kubelet/pleg/generic.go.
"""

from kcore.contracts.pace import RELIST_S
from knode.pods.model import PodView
from knode.runtime.driver import NS_PER_SECOND
from knode.runtime.facts import NOTICE_S


def shown_running_at(view: PodView) -> dict[str, float]:
    """The wall time at which each container that has just started will count as running, by its id."""
    # An exit is reported at once. Like a kubelet's look, that report shows all containers that were started before.
    last_exit_ns = max((r.finished_ns for attempts in view.records.values() for r in attempts), default=0)
    found = {}
    for record in view.running():
        started_s = record.started_ns / NS_PER_SECOND
        is_young = abs(view.now - started_s) < NOTICE_S  # the clock may have been set back
        if is_young and record.started_ns >= last_exit_ns and not record.facts.noticed_at_once:
            found[record.id] = started_s + NOTICE_S
    return found


def until_relist_s(view: PodView) -> float:
    """The time until a kubelet's look would show the pod's latest start or exit; 0 if one has shown it."""
    records = [r for attempts in view.records.values() for r in attempts]
    changed_at = max((max(r.started_ns / NS_PER_SECOND + NOTICE_S, r.finished_s) for r in records), default=0.0)
    left_s = (changed_at // RELIST_S + 1) * RELIST_S - view.now
    return left_s if 0 < left_s < 2 * RELIST_S else 0.0  # a longer time means that the clock was set back


def unnoticed(view: PodView) -> frozenset[str]:
    """The ids of the containers that do not count as running yet, because of their age or their postStart hook."""
    if view.grace_s is not None or view.failure is not None:
        return frozenset()
    return view.awaiting_post_start.union(shown_running_at(view))
