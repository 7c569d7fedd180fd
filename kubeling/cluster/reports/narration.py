"""Turns what is observed of a cluster in three terminals into lines for a person. Only a change gives a line."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable
from dataclasses import dataclass

from kcore.meta.objects import Obj, condition_is, controller_of, is_pod_ready, name_of, namespace_of, spec_of, uid_of

Say = Callable[[str], None]


@dataclass(frozen=True, slots=True)
class Answer:
    """What a store member says of itself."""

    term: int
    leads: bool


class StoreStory:
    """Reports the members that are lost and back, the majority, and the leader."""

    def __init__(self, members: int, say: Say) -> None:
        self._members = members
        self._say = say
        self._answers: dict[str, Answer] = {}
        self._lost: set[str] = set()
        self._majority_is_lost = False
        self._leader = ''

    def answered(self, member: str, answer: Answer) -> None:
        self._answers[member] = answer
        if member in self._lost:
            self._lost.remove(member)
            self._say(f'{member} is back; {self._count()}')
        if self._majority_is_lost and self._has_majority():
            self._majority_is_lost = False
            self._say('the majority is back, and the cluster serves again')
        is_current = answer.term == max(other.term for other in self._answers.values())
        if answer.leads and is_current and self._has_majority() and member != self._leader:
            self._leader = member
            self._say(f'{member} leads the store')

    def failed(self, member: str) -> None:
        """Note that a member does not answer. One that has never answered has not been started yet."""
        if member not in self._answers:
            return
        had_majority = self._has_majority()
        del self._answers[member]
        self._lost.add(member)
        self._say(f'{member} is lost; {self._count()}')
        if member == self._leader or not self._has_majority():
            self._leader = ''
        if had_majority and not self._has_majority():
            self._majority_is_lost = True
            self._say('the majority is lost: the cluster serves nothing until another member is back')

    def _has_majority(self) -> bool:
        return len(self._answers) > self._members // 2

    def _count(self) -> str:
        return f'the store has {len(self._answers)} of {self._members} members'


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
