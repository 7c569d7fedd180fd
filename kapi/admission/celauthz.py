"""Answers the questions that expressions put to `authorizer`.

An evaluation cannot wait. When it needs a decision that has not been made, it ends with Undecided; then the
authorizers are asked, and it runs again.
"""

from collections.abc import Callable, Sequence

from kapi.admission.chain import Attributes
from kapi.authn.user import AUTHENTICATED, User
from kapi.authz import union
from kapi.errors import Forbidden
from kapi.worker import Worker
from kcore.cel.library.authorizer import AuthorizationCheck, Authorizer, Decision, ResourceCheck

DECISIONS_MAX = 100
"""The most distinct authorization checks that the expressions of one write may make."""


class Undecided(Exception):
    """An expression needs an authorization decision that `Decisions.settle` has yet to make."""


class Decisions:
    """The authorization decisions made for one write, and the evaluations that may need them."""

    def __init__(self, authz: union.Authorizers, worker: Worker, a: Attributes) -> None:
        self.worker = worker
        self._authz = authz
        self._a = a
        self._made: dict[union.AccessRequest, Decision] = {}
        self.pending: union.AccessRequest | None = None

    def names(self) -> dict[str, AuthorizationCheck]:
        """The `authorizer` variables for expressions."""
        a = self._a
        r = self._a.request_kind.resource
        own = ResourceCheck(
            self._decide,
            group=r.group,
            resource=r.plural,
            subresource=a.subresource,
            namespace=a.review_namespace,
            name=a.review_name,
        )
        return {'authorizer': Authorizer(self._decide), 'authorizer.requestResource': own}

    def _decide(self, c: AuthorizationCheck, verb: str) -> Decision:
        question = union.AccessRequest(
            self._user(c.account),
            verb,
            version='*' if c.resource else '',
            group=c.group,
            resource=c.resource,
            subresource=c.subresource,
            namespace=c.namespace,
            name=c.name,
            path=c.path,
            field_selector=c.field_selector,
            label_selector=c.label_selector,
        )
        made = self._made.get(question)
        if made is None:
            self.pending = question
            raise Undecided
        return made

    async def settle(self) -> None:
        """Make the decision that was missing. Raises Forbidden when there are too many."""
        question = self.pending
        self.pending = None
        assert question is not None
        if len(self._made) >= DECISIONS_MAX:
            raise Forbidden(f'expressions may ask for {DECISIONS_MAX} decisions of the authorizer', details={})
        try:
            decision = await self._authz.decide(question)
        except (OSError, TimeoutError) as e:
            self._made[question] = Decision(False, error=str(e) or type(e).__name__)
        else:
            self._made[question] = Decision(decision.verdict == 'allow', decision.reason, decision.error)

    def _user(self, account: Sequence[str] | None) -> User:
        """The requester, or the service account with this namespace and name."""
        if account is None:
            return self._a.user
        namespace, name = account
        groups = ('system:serviceaccounts', f'system:serviceaccounts:{namespace}', AUTHENTICATED)
        return User(f'system:serviceaccount:{namespace}:{name}', groups)

    async def during[T](self, work: Callable[[], T]) -> T:
        """Run `work` as a step of the request, and repeat it after making each authorization decision that it lacked.

        Its warnings and annotations count once.
        """
        a = self._a
        warned = len(a.warnings)
        noted = dict(a.annotations)

        def attempt() -> T:
            del a.warnings[warned:]
            a.annotations.clear()
            a.annotations.update(noted)
            return work()

        while True:
            try:
                return await self.worker.run(a.load, attempt)
            except Undecided:
                await self.settle()
