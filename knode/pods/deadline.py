"""A pod's `activeDeadlineSeconds`: how long it may be active on the node, counted from its first sandbox."""

from kcore.meta.times import parse_time
from knode.pods.model import PodFailure
from knode.pods.state import PodState

DEADLINE_EXCEEDED = PodFailure('DeadlineExceeded', 'Pod was active on the node longer than the specified deadline')


def active_deadline(state: PodState) -> float | None:
    """The pod's deadline in wall seconds; None if it has none, or already fails for another reason."""
    limit = state.pod['spec'].get('activeDeadlineSeconds')
    began = state.checkpoint.start_time
    if limit is None or not began or state.checkpoint.failure is not None:
        return None
    return parse_time(began).timestamp() + float(limit)


def is_past_active_deadline(state: PodState, now: float) -> bool:
    """Whether the pod is still active past its deadline. now: wall seconds."""
    at = active_deadline(state)
    return at is not None and now >= at and not state.ended
