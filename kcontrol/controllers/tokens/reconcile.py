"""The token controller. Source: pkg/controller/serviceaccount/tokens_controller.go.

Only the API server holds the signing key, so it adds the token to this controller's write
(`kapi/admission/plugins/token_secret.py`). Another API server is asked for a token that is bound to the Secret and
lasts ten years.
"""

import base64
import contextlib
from collections.abc import Iterable

from kclient.confirm import read
from kclient.errors import NotFound
from kcontrol.controller import Ctx, Result, Watching, controller
from kcore.contracts.tokensecrets import ACCOUNT_ANNOTATION, ACCOUNT_UID, TOKEN_SECRET_TYPE
from kcore.meta.gvk import SECRETS, SERVICEACCOUNTS
from kcore.meta.objects import Obj, annotations_of, deleting, key_of, name_of, namespace_of, uid_of

LASTS_S = 10 * 365 * 86400


def secrets_of(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """Token Secrets of an account that came or went."""
    account = new if new is not None else old
    if account is None or (old is not None and new is not None):
        return ()
    return map(key_of, c.indexed(SECRETS, _by_account, key_of(account)))


def _by_account(secret: Obj) -> Iterable[str]:
    return (f'{namespace_of(secret)}/{annotations_of(secret).get(ACCOUNT_ANNOTATION, "")}',)


@controller(
    'serviceaccount-token',
    primary=SECRETS,
    watches=[Watching(SERVICEACCOUNTS, secrets_of)],
    only={SECRETS: f'type={TOKEN_SECRET_TYPE}'},
)
async def reconcile(c: Ctx, key: str) -> Result | None:
    secret = c.get(SECRETS, key)
    if secret is None or deleting(secret):
        return None
    name = annotations_of(secret).get(ACCOUNT_ANNOTATION, '')
    namespace = namespace_of(secret)
    account = await read(c.client, SERVICEACCOUNTS, name, namespace)
    known = annotations_of(secret).get(ACCOUNT_UID)
    if account is None or (known and known != uid_of(account)):  # a namesake does not count
        with contextlib.suppress(NotFound):
            await c.delete(SECRETS, secret)
        return None
    ca = c.client.config.ca_data or b''
    held = secret.get('data') or {}
    data = {'ca.crt': _encode(ca), 'namespace': held.get('namespace') or _encode(namespace.encode())}
    if not held.get('token') or any(held.get(k) != v for k, v in data.items()):
        mark = {'metadata': {'annotations': {ACCOUNT_UID: uid_of(account)}}}
        secret = await c.patch(SECRETS, secret, {'data': data, **mark})
        if not secret['data'].get('token'):
            await c.patch(SECRETS, secret, {'data': {'token': _encode((await _token(c, secret, account)).encode())}})
    return None


async def _token(c: Ctx, secret: Obj, account: Obj) -> str:
    bound = {'apiVersion': 'v1', 'kind': 'Secret', 'name': name_of(secret), 'uid': uid_of(secret)}
    body = {
        'apiVersion': 'authentication.k8s.io/v1',
        'kind': 'TokenRequest',
        'metadata': {'namespace': namespace_of(account), 'name': name_of(account)},
        'spec': {'audiences': [], 'expirationSeconds': LASTS_S, 'boundObjectRef': bound},
    }
    answer = await c.client.create(SERVICEACCOUNTS, body, subresource='token', name=name_of(account))
    return str(answer['status']['token'])


def _encode(data: bytes) -> str:
    return base64.b64encode(data).decode('ascii')
