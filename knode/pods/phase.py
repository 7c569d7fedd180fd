"""A pod's phase from its containers' states.

| init containers | main containers | restartPolicy | phase |
|---|---|---|---|
| one failed for good | – | any | Failed |
| not all done | – | any | Pending |
| done | one was never started | any | Pending |
| done | one runs, or was stopped to be replaced | any | Running |
| done | all ended | Always | Running |
| done | all ended with 0 | OnFailure, Never | Succeeded |
| done | all ended, one badly | Never | Failed |
| done | all ended, one badly | OnFailure | Running |

A pod that was condemned from outside is Failed once nothing of it runs any more, and no other pod has ended as long as
one of its sidecars runs: until then its resources are in use. A pod that is deleted while Pending ends as Failed.
A container's own policy and rules come before the pod's policy. A pod whose containers are all restarted is Pending
while an init container runs again. A sidecar that has started is done.
Source: kubelet_pods.go getPhase, status_manager.go TerminatePod.
"""

from knode.pods.model import PodView, containers_of
from knode.pods.restarts import has_failed_init, will_restart


def phase(view: PodView) -> str:
    found = phase_of_containers(view)
    if found == 'Pending' and view.grace_s is not None and not view.running():
        return 'Failed'  # the Job controller keeps its finalizer on a pod until the phase is terminal
    return found


def phase_of_containers(view: PodView) -> str:
    """The phase from which the pod's conditions follow. It stays Pending if the pod is deleted before it runs."""
    found = _by_containers(view)
    if found in {'Succeeded', 'Failed'} and view.running():  # sidecars outlive those they serve
        return 'Running' if any(view.latest(c['name']) for c in view.spec['containers']) else 'Pending'
    return found


def _by_containers(view: PodView) -> str:
    """The phase by the table above, whose first matching row counts."""
    was_ended_by_node = view.failure is not None and not view.running()
    if was_ended_by_node or has_failed_init(view):
        return 'Failed'
    started = [(c, r) for c in view.spec['containers'] if (r := view.latest(c['name']))]
    # No main container starts before the init containers are done, so this also covers a pod that initializes.
    if len(started) < len(view.spec['containers']) or _initializes_again(view):
        return 'Pending'
    may_restart = view.grace_s is None  # a deleted pod is terminal whatever its restart policy
    if any(r.running or (may_restart and will_restart(view, c, 'main', r)) for c, r in started):
        return 'Running'
    return 'Failed' if any(r.exit_code for _, r in started) else 'Succeeded'


def _initializes_again(view: PodView) -> bool:
    """Whether an init container runs after a rule with RestartAllContainers has begun a new round."""
    inits = (view.latest(c['name']) for c, kind in containers_of(view.spec) if kind == 'init')
    return view.round > 0 and any(r and r.running for r in inits)
