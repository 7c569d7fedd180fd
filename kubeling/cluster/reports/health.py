"""The health of a cluster's parts in sentences: what is wrong with each, and what that means for the cluster."""

from dataclasses import dataclass, field
from enum import Enum, auto

from kubeling.cluster.settings.layout import Role


@dataclass(frozen=True, slots=True)
class Part:
    """A component whose health is checked. One without an address is judged by the state of its process."""

    name: str
    role: Role
    address: tuple[str, int] | None = None
    component: str = ''
    """The name of its pid file; empty for a part of another machine."""


class State(Enum):
    WELL = auto()
    SLOW = auto()
    UNREADY = auto()
    """It answers, but cannot do its work."""
    SILENT = auto()
    """It is frozen, or the way to it is cut."""
    LOST = auto()
    """It does not run."""


@dataclass(frozen=True, slots=True)
class Member:
    """What a store member says of itself."""

    id: int
    voters: tuple[int, ...]
    term: int
    leads: bool
    troubles: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Finding:
    """The result of checking a part."""

    state: State
    reason: str = ''
    member: Member | None = None

    @property
    def works(self) -> bool:
        return self.state in (State.WELL, State.SLOW)

    @property
    def troubles(self) -> tuple[str, ...]:
        return self.member.troubles if self.member else ()


SYMPTOMS = {
    State.SLOW: 'answers slowly',
    State.UNREADY: 'is stuck',
    State.SILENT: 'does not answer',
    State.LOST: 'is lost',
}
CUT_OFF: dict[Role, str] = {'store': 'reaches no leader', 'api': 'is cut off from the store'}
"""The symptom of an unready part, for the roles whose readiness depends on the store's majority."""
EFFECTS: dict[Role, str] = {
    'manager': 'if it leads, controllers and scheduler pause until a manager takes over',
    'node': 'no pod starts or stops on its node',
    'simulator': 'no pod starts or stops on its nodes',
    'coordinator': 'kubectl and the pods of this machine do not reach the API',
    'registry': 'no image can be pushed',
}
"""What the failure of a part means, for the roles where that does not depend on the other parts."""


@dataclass(slots=True)
class Health:
    """The latest finding about each part."""

    findings: dict[Part, Finding] = field(default_factory=dict)

    def warnings(self) -> list[str]:
        """A sentence for everything that is wrong now."""
        lines = []
        for part, finding in self.findings.items():
            if finding.state is not State.WELL and not self.waits_for_majority(part):
                lines.append(self.fault(part))
            lines += self.troubles(part)
        return lines if self.has_majority() else [*lines, self.lost_majority()]

    def fault(self, part: Part) -> str:
        """What is wrong with a part that is not well, and what follows from it."""
        finding = self.findings[part]
        symptom = SYMPTOMS[finding.state]
        if finding.state is State.SLOW:
            return f'{part.name} {symptom}; what depends on it takes longer'
        effect = self._count(part.role) or EFFECTS.get(part.role, 'its work waits')
        if finding.state is State.UNREADY:
            symptom = CUT_OFF.get(part.role, symptom)
            if part.role == 'store':
                effect = 'it serves nothing until it finds one'
        reason = f' ({finding.reason})' if finding.reason else ''
        return f'{part.name} {symptom}{reason}; {effect}'

    def recovery(self, part: Part, former: State) -> str:
        if former is State.SLOW:
            return f'{part.name} answers quickly again'
        count = self._count(part.role)
        return f'{part.name} is back; {count}' if count else f'{part.name} is back'

    def troubles(self, part: Part) -> list[str]:
        return [f'{part.name} warns: {trouble}' for trouble in self.findings[part].troubles]

    def lost_majority(self) -> str:
        if self._spans_machines():
            return 'the majority is lost, or this machine is cut off from it; no pod starts, and none is stopped'
        return 'the majority is lost: the cluster serves nothing until another member is back'

    def has_majority(self) -> bool:
        """Whether most of the store's voters answer. A store that is not checked from here is taken to have one."""
        answering, voters = self._voters()
        return not voters or answering > voters // 2

    def waits_for_majority(self, part: Part) -> bool:
        """Whether a part fails only because the store has no majority, which one sentence says for all such parts."""
        return part.role in CUT_OFF and self.findings[part].state is State.UNREADY and not self.has_majority()

    def store_leader(self) -> str:
        """The member that leads; empty if none does. One that was frozen may still claim to, in an earlier term."""
        members = {part.name: finding.member for part, finding in self.findings.items() if finding.member}
        term = max((member.term for member in members.values()), default=0)
        leaders = [name for name, member in members.items() if member.leads and member.term == term]
        return leaders[0] if leaders and self.has_majority() else ''

    def _count(self, role: Role) -> str:
        """How many store members or API servers are left; empty for other roles."""
        if role == 'store':
            answering, voters = self._voters()
            if self._spans_machines():
                return f'this machine reaches {answering} of {voters} voting members'
            return f'the store has {answering} of {voters} members'
        if role == 'api':
            servers = self._of('api')
            who = 'this machine' if self._spans_machines() else 'clients'
            return f'{who} can use {sum(server.works for server in servers)} of {len(servers)} API servers'
        return ''

    def _voters(self) -> tuple[int, int]:
        """How many of the store's voters answer, and how many it has."""
        members = [finding.member for finding in self._of('store') if finding.member]
        if not members:
            return 0, len(self._of('store'))
        voters = max(members, key=lambda member: (member.term, member.leads)).voters
        return sum(member.id in voters for member in members), len(voters)

    def _of(self, role: Role) -> list[Finding]:
        return [finding for part, finding in self.findings.items() if part.role == role]

    def _spans_machines(self) -> bool:
        """Whether some parts run elsewhere. If those are silent, it may be this machine that is cut off."""
        return any(not part.component for part in self.findings)
