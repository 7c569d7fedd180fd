"""The authorizers that do not look at what is asked. Source: apiserver pkg/authorization/authorizerfactory."""

from kapi.authn.user import MASTERS_GROUP, User
from kapi.authz.rules import ALL_PERMISSIONS, RuleList
from kapi.authz.union import ALLOW, NO_OPINION, AccessRequest, Decision


class Masters:
    """`system:masters` may do everything, whatever the configuration says."""

    async def decide(self, a: AccessRequest) -> Decision:
        return ALLOW if MASTERS_GROUP in a.user.groups else NO_OPINION


class AlwaysAllow:
    async def decide(self, a: AccessRequest) -> Decision:
        return ALLOW

    def list_rules(self, user: User, namespace: str) -> RuleList:
        return RuleList(ALL_PERMISSIONS)


class AlwaysDeny:
    """Despite its name it has no opinion, as upstream. So a later authorizer can still allow a request."""

    async def decide(self, a: AccessRequest) -> Decision:
        return Decision('no opinion', 'Everything is forbidden.')
