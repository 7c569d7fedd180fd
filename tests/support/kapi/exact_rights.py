"""An authorizer for tests of the code that asks one."""

from kapi.authz.union import ALLOW, NO_OPINION


class Rights:
    """An authorizer that allows one user exactly the listed (verb, group, resource, namespace, name)."""

    def __init__(self, user, rights):
        self.user = user
        self.rights = rights

    async def decide(self, a):
        asked = a.verb, a.group, a.full_resource, a.namespace, a.name
        return ALLOW if a.user.name == self.user.name and asked in self.rights else NO_OPINION


def near_misses(right):
    """The right with each of its parts changed in turn."""
    return [(*right[:n], 'other', *right[n + 1 :]) for n in range(len(right))]
