"""The state that the hub's controllers share."""

from dataclasses import dataclass, field

from kcontrol.controller import Ctx
from kcontrol.federation.member import Member
from kcontrol.federation.workers import Pending
from kcore.contracts.federation import MEMBERS
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, condition_is, name_of, status_of


@dataclass(slots=True)
class Hub:
    c: Ctx
    members: dict[str, Member] = field(default_factory=dict)
    """The members with usable credentials, by name."""

    def records(self) -> dict[str, Obj]:
        """The MemberClusters by name."""
        return {name_of(record): record for record in sorted(self.c.list(MEMBERS), key=name_of)}

    def check_connected(self) -> None:
        """Raise Pending while the client of a ready member is being replaced."""
        for record in self.c.list(MEMBERS):
            if condition_is(record, 'Ready') and name_of(record) not in self.members:
                raise Pending(name_of(record))

    def policies(self, namespaced: Resource, cluster_wide: Resource, namespace: str) -> list[Obj]:
        return [*self.c.in_namespace(namespaced, namespace), *self.c.list(cluster_wide)]


def kinds_in(record: Obj) -> list[Resource]:
    """The kinds that were ever sent to a member.

    They are needed to find copies whose template was deleted meanwhile.
    """
    return [Resource(**kind) for kind in status_of(record).get('kinds', ())]


def kind_entry(resource: Resource) -> Obj:
    return {key: getattr(resource, key) for key in ('group', 'version', 'plural', 'kind', 'namespaced')}
