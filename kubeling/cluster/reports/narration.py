"""Turns what is observed of a cluster into lines for a person. Only a change gives a line."""

from collections import defaultdict, deque
from collections.abc import Callable, Sequence

from kcore.meta.objects import Obj, condition_is, controller_of, is_pod_ready, name_of, namespace_of, spec_of, uid_of
from kubeling.cluster.reports.health import Finding, Health, Part, State

Say = Callable[[str], None]


class HealthStory:
    """Reports the parts that fail and recover, and the store's warnings, majority and leader."""

    def __init__(self, say: Say) -> None:
        self._say = say
        self._health = Health()
        self._told: dict[Part, State] = {}
        """The state of each part as the reader knows it. A part that has not started yet has none."""
        self._warned: dict[Part, list[str]] = {}
        self._majority_is_lost = False
        self._leader = ''

    def expect(self, parts: Sequence[Part]) -> None:
        """Set the parts that the cluster has. A new one counts as lost until it is checked."""
        self._health = Health({part: self._health.findings.get(part, Finding(State.LOST)) for part in parts})

    def found(self, part: Part, finding: Finding) -> None:
        had_majority = self._health.has_majority()
        before = self._health.findings[part]
        self._health.findings[part] = finding
        is_hiccup = finding.state is State.SLOW and before.state is not State.SLOW
        self._tell_state(part, State.WELL if is_hiccup else finding.state)
        self._tell_troubles(part, finding)
        self._tell_majority(had_majority=had_majority)
        leader = self._health.store_leader()
        if leader and leader != self._leader:
            self._say(f'{leader} leads the store')
        self._leader = leader

    def _tell_state(self, part: Part, state: State) -> None:
        told = self._told.get(part)
        has_not_started = told is None and state is State.LOST
        if state is told or has_not_started or self._health.waits_for_majority(part):
            return
        self._told[part] = state
        if state is not State.WELL:
            self._say(self._health.fault(part))
        elif told:
            self._say(self._health.recovery(part, told))

    def _tell_troubles(self, part: Part, finding: Finding) -> None:
        if finding.member is None:
            return
        before = self._warned.get(part, [])
        self._warned[part] = self._health.troubles(part)
        for line in self._warned[part]:
            if line not in before:
                self._say(line)
        if before and not finding.troubles:
            self._say(f'{part.name} has no more warnings')

    def _tell_majority(self, *, had_majority: bool) -> None:
        if had_majority and not self._health.has_majority():
            self._majority_is_lost = True
            self._say(self._health.lost_majority())
        elif self._majority_is_lost and self._health.has_majority():
            self._majority_is_lost = False
            self._say('the majority is back, and the cluster serves again')


class ClusterStory:
    """Reports the leader of the controllers, the nodes' readiness, and the pods that move. It has informer handlers."""

    def __init__(self, say: Say) -> None:
        self._say = say
        self._leader = ''
        self._left: defaultdict[str, deque[str]] = defaultdict(deque)
        """For each controller's uid, the nodes that its pods had to leave, while these are not replaced yet."""
        self._starting: set[str] = set()
        """The uids of the pods that have never been Ready."""
        self._moves: defaultdict[tuple[str, str], list[str]] = defaultdict(list)
        """For each workload and former node, the nodes of the replacements that are not reported yet."""

    def lease_changed(self, old: Obj | None, new: Obj | None) -> None:
        holder = holder_of(new or {})
        if holder and holder != self._leader:
            self._say(f'{holder} leads the controllers')
        self._leader = holder

    def node_changed(self, old: Obj | None, new: Obj | None) -> None:
        if old is None or new is None or condition_is(old, 'Ready') == condition_is(new, 'Ready'):
            return
        self._say(f'{name_of(new)} is Ready' if condition_is(new, 'Ready') else f'{name_of(new)} is not Ready')

    def pod_changed(self, old: Obj | None, new: Obj | None) -> None:
        if new is None:
            self._starting.discard(uid_of(old or {}))
            return
        owner = controller_of(new)
        if owner is None or owner['kind'] in ('DaemonSet', 'Node'):  # those pods belong to their nodes
            return
        if old is None and not is_pod_ready(new):
            self._starting.add(uid_of(new))
        if _is_disrupted(new):
            has_served = uid_of(new) not in self._starting
            if has_served and old is not None and not _is_disrupted(old):
                self._left[owner['uid']].append(spec_of(new)['nodeName'])
        elif is_pod_ready(new) and (old is None or uid_of(new) in self._starting):
            self._starting.discard(uid_of(new))
            self._arrived(new, owner)

    def _arrived(self, pod: Obj, owner: Obj) -> None:
        left = self._left.get(owner['uid'])
        if not left:
            return
        source = left.popleft()
        if not left:
            del self._left[owner['uid']]
        target = spec_of(pod)['nodeName']
        if target != source:
            self._moves[_workload(pod, owner), source].append(target)

    def report_moves(self) -> None:
        """Say which pods have moved since the last call, in one line for each workload and former node."""
        for (workload, source), targets in self._moves.items():
            count = '1 pod' if len(targets) == 1 else f'{len(targets)} pods'
            self._say(f'{count} of {workload} moved from {source} to {" and ".join(sorted(set(targets)))}')
        self._moves.clear()


def holder_of(lease: Obj) -> str:
    """The component that holds a Lease; empty if it is free. A suffix, as in manager-1_4f2a, tells its lives apart."""
    return str(spec_of(lease).get('holderIdentity') or '').partition('_')[0]


def _is_disrupted(pod: Obj) -> bool:
    return condition_is(pod, 'DisruptionTarget')


def _workload(pod: Obj, owner: Obj) -> str:
    """The name by which the user knows a pod's controller. A ReplicaSet has that of its Deployment, with a hash."""
    template_hash = pod['metadata'].get('labels', {}).get('pod-template-hash')
    name = str(owner['name']).removesuffix(f'-{template_hash}')
    return name if namespace_of(pod) == 'default' else f'{namespace_of(pod)}/{name}'
