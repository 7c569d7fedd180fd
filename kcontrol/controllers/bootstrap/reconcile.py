"""The bootstrap signer and the token cleaner. Source: pkg/controller/bootstrap, cluster-bootstrap/token/jws."""

import base64
import re
from collections.abc import Iterable
from datetime import datetime

from kclient.errors import NotFound
from kcontrol.controller import Ctx, Result, Watching, controller
from kcore.contracts.jointoken import SIGNATURE_PREFIX, detached_signature
from kcore.meta.gvk import CONFIGMAPS, SECRETS
from kcore.meta.objects import Obj, deleting, name_of
from kcore.meta.times import parse_time

TYPE = 'bootstrap.kubernetes.io/token'
NAMESPACE = 'kube-system'
PUBLIC = 'kube-public'
CLUSTER_INFO = 'cluster-info'
ONLY = {
    SECRETS: f'metadata.namespace={NAMESPACE},type={TYPE}',
    CONFIGMAPS: f'metadata.namespace={PUBLIC},metadata.name={CLUSTER_INFO}',
}


def field(secret: Obj, name: str) -> str:
    """Decode an entry of a Secret's data as text; '' if it is missing or is not text."""
    try:
        return base64.b64decode(str((secret.get('data') or {}).get(name) or '')).decode('utf-8')
    except ValueError:
        return ''


def expires_in_s(secret: Obj, now: datetime) -> float | None:
    """The seconds until a token expires; None if it never does. As upstream, an unreadable time counts as past."""
    text = field(secret, 'expiration')
    if not text:
        return None
    try:
        return (parse_time(text) - now).total_seconds()
    except ValueError:
        return 0.0


def signatures(content: str, secrets: Iterable[Obj], now: datetime) -> dict[str, str]:
    """The signature entries of the ConfigMap cluster-info: one for each unexpired bootstrap token that may sign."""
    found: dict[str, str] = {}
    for secret in secrets:
        token_id = field(secret, 'token-id')
        key = field(secret, 'token-secret')
        left = expires_in_s(secret, now)
        usable = re.fullmatch(r'[a-z0-9]{6}', token_id) and name_of(secret) == f'bootstrap-token-{token_id}'
        if usable and key and field(secret, 'usage-bootstrap-signing') == 'true' and (left is None or left > 0):
            found[f'{SIGNATURE_PREFIX}{token_id}'] = detached_signature(content, token_id, key)
    return found


def cluster_info(_c: Ctx, _old: Obj | None, _new: Obj | None) -> Iterable[str]:
    return (f'{PUBLIC}/{CLUSTER_INFO}',)


@controller('bootstrap-signer', primary=CONFIGMAPS, watches=[Watching(SECRETS, cluster_info)], only=ONLY)
async def sign(c: Ctx, key: str) -> Result | None:
    info = c.get(CONFIGMAPS, key)
    content = str((info.get('data') or {}).get('kubeconfig') or '') if info is not None else ''
    if info is None or not content:
        return None
    wanted = signatures(content, c.list(SECRETS), c.now())
    held = {k: v for k, v in info['data'].items() if k.startswith(SIGNATURE_PREFIX)}
    if wanted != held:
        await c.patch(CONFIGMAPS, info, {'data': {**dict.fromkeys(held), **wanted}})
    return None


@controller('token-cleaner', primary=SECRETS, only=ONLY)
async def clean(c: Ctx, key: str) -> Result | None:
    secret = c.get(SECRETS, key)
    if secret is None or deleting(secret):
        return None
    left = expires_in_s(secret, c.now())
    if left is None:
        return None
    meta = secret['metadata']
    left = c.deadlines.left_s(meta['uid'], parse_time(meta['creationTimestamp']), left)
    if left > 0:
        return Result(left)
    try:
        await c.delete(SECRETS, secret)
    except NotFound:
        return None
    return None
