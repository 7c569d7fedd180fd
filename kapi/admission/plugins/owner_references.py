"""OwnerReferencesPermissionEnforcement: changing owner references needs further permissions.

Setting an owner needs the right to delete the dependant. Blocking an owner's deletion needs the right to set the
owner's finalizers. Source: plugin/pkg/admission/gc/gc_admission.go.
"""

from kapi.admission.chain import Attributes, FindKind, Operation, Plugin
from kapi.authn.user import MASTERS_GROUP
from kapi.authz.union import AccessRequest, Authorizers
from kapi.errors import Forbidden
from kcore.meta.objects import Obj


class OwnerReferences(Plugin):
    name = 'OwnerReferencesPermissionEnforcement'
    operations: frozenset[Operation] = frozenset({'CREATE', 'UPDATE'})

    def __init__(self, authz: Authorizers, find: FindKind) -> None:
        self._authz = authz
        self._find = find

    async def validate(self, a: Attributes) -> None:
        if a.obj is None or MASTERS_GROUP in a.user.groups:
            return
        new = _owners(a.obj)
        old = _owners(a.old)
        if new == old:
            return
        r = a.kind.resource
        written = r.group, r.plural, a.subresource
        if a.operation == 'UPDATE' and not await self._may(a, 'delete', written, a.namespace, a.name):
            why = "cannot set an ownerRef on a resource you can't delete: "
            raise Forbidden.on(r, a.name, why + f'User "{a.user.name}" cannot delete resource "{r.plural}"')
        for owner in new:
            if not owner.get('blockOwnerDeletion') or _blocks(old, owner):
                continue
            group, _, version = str(owner.get('apiVersion')).rpartition('/')
            kind = self._find(group, version, str(owner.get('kind')))
            where = a.namespace if kind is None or kind.resource.namespaced else ''
            if kind is None or not await self._may(
                a, 'update', (group, kind.resource.plural, 'finalizers'), where, str(owner.get('name'))
            ):
                why = (
                    'cannot set blockOwnerDeletion if an ownerReference refers to a resource '
                    "you can't set finalizers on"
                )
                raise Forbidden.on(r, a.name, f'{why}: {owner.get("kind")} {owner.get("name")}')

    async def _may(self, a: Attributes, verb: str, what: tuple[str, str, str], namespace: str, name: str) -> bool:
        """Whether the user may `verb` the resource `what`, given as group, plural and subresource."""
        group, plural, sub = what
        question = AccessRequest(a.user, verb, group, '*', plural, sub, namespace, name)
        return (await self._authz.decide(question)).verdict == 'allow'


def _owners(obj: Obj | None) -> list[Obj]:
    return ((obj or {}).get('metadata') or {}).get('ownerReferences') or []


def _blocks(old: list[Obj], owner: Obj) -> bool:
    return any(o.get('uid') == owner.get('uid') and o.get('blockOwnerDeletion') for o in old)
