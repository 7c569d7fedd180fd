"""Signs the token of a Secret of type service-account-token for the token controller, which has no signing key.

As upstream, the Secret is created without data. The controller then writes the account's uid and the namespace, and
that update gets the token.
"""

import base64

from kapi.admission.chain import Attributes, Operation, Plugin, look_up
from kapi.authn.tokens import TokenIssuer
from kapi.storage.cache import Cache
from kcore.contracts.tokensecrets import ACCOUNT_ANNOTATION, ACCOUNT_UID, TOKEN_SECRET_TYPE
from kcore.meta.objects import annotations_of, uid_of


class TokenSecret(Plugin):
    name = 'TokenSecret'
    operations: frozenset[Operation] = frozenset({'UPDATE'})
    resources = frozenset({('', 'secrets')})
    keeps_defaults = True

    def __init__(self, cache: Cache, tokens: TokenIssuer) -> None:
        self._cache = cache
        self._tokens = tokens

    def may_change(self, a: Attributes) -> bool:
        secret = a.obj or {}
        data = secret.get('data') or {}
        return secret.get('type') == TOKEN_SECRET_TYPE and 'namespace' in data and not data.get('token')

    async def mutate(self, a: Attributes) -> None:
        if a.obj is None or not self.may_change(a):
            return
        notes = annotations_of(a.obj)
        data = a.obj['data']
        account = await look_up(self._cache, f'/registry/serviceaccounts/{a.namespace}/{notes.get(ACCOUNT_ANNOTATION)}')
        if account is not None and notes.get(ACCOUNT_UID) == uid_of(account):
            data['token'] = base64.b64encode(self._tokens.issue_legacy(account, a.name).encode()).decode()
