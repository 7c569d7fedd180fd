"""The cleaner of legacy tokens: looks at all of them once a day."""

import asyncio
from collections.abc import Iterable
from datetime import timedelta
from typing import NoReturn

import structlog

from kclient.confirm import confirm_version
from kclient.errors import ApiError, Conflict, NotFound
from kcontrol.controller import Ctx, loop
from kcontrol.controllers.legacytokens.plan import plan, tracked_long_enough
from kcontrol.paging import list_in_pages
from kcore.contracts.tokensecrets import (
    ACCOUNT_ANNOTATION,
    INVALID_SINCE,
    TOKEN_SECRET_TYPE,
    TRACKING_CONFIGMAP,
    format_day,
)
from kcore.meta.gvk import CONFIGMAPS, PODS, SECRETS, SERVICEACCOUNTS
from kcore.meta.objects import Obj, annotations_of, key_of, name_of, namespace_of, spec_of
from kcore.meta.podrefs import objects_used_by

log = structlog.get_logger('kcontrol.legacytokens')

NEEDS = SECRETS, SERVICEACCOUNTS, PODS
PERIOD_S = 86_400.0


@loop('legacy-serviceaccount-token-cleaner', needs=NEEDS, only={SECRETS: f'type={TOKEN_SECRET_TYPE}'})
async def run(c: Ctx) -> NoReturn:
    for informer in [c.informer(resource) for resource in NEEDS]:
        await informer.synced()
    while True:
        await asyncio.sleep(PERIOD_S)  # first, so that a clock that is wrong at the start has a day to be corrected
        await sweep(c)


async def sweep(c: Ctx) -> None:
    """Check all token Secrets once. What fails is left to the next pass."""
    now = c.now()
    period = timedelta(seconds=c.config.legacy_service_account_token_clean_up_period_s)
    try:
        tracking = await c.client.get(CONFIGMAPS, TRACKING_CONFIGMAP, 'kube-system')
    except ApiError as e:
        log.warning('it is not known since when uses of tokens are noted', err=str(e))
        return
    if not tracked_long_enough(tracking, now, period):
        return
    for secret in c.list(SECRETS):
        account = c.get(SERVICEACCOUNTS, f'{namespace_of(secret)}/{annotations_of(secret).get(ACCOUNT_ANNOTATION)}')
        match plan(secret, account, _mounted(c.in_namespace(PODS, namespace_of(secret))), now, period):
            case 'mark':
                await _mark(c, secret, format_day(now))
            case 'delete':
                await _delete(c, secret, account or {})


def _mounted(pods: Iterable[Obj]) -> set[str]:
    found = (ref for pod in pods for ref in objects_used_by(spec_of(pod), name_of(pod)))
    return {name for resource, name in found if resource == 'secrets'}


async def _mark(c: Ctx, secret: Obj, today: str) -> None:
    log.info('token is invalid from now on: nobody has used it', object=key_of(secret))
    try:
        await c.patch(SECRETS, secret, {'metadata': {'labels': {INVALID_SINCE: today}}}, conditional=False)
    except ApiError as e:
        log.warning('token was not marked', object=key_of(secret), err=str(e))


async def _delete(c: Ctx, secret: Obj, account: Obj) -> None:
    try:
        await confirm_version(c.client, SERVICEACCOUNTS, account)
        if name_of(secret) not in _mounted([pod async for pod in list_in_pages(c.client, PODS, namespace_of(secret))]):
            await c.delete(SECRETS, secret)
            log.info('token is deleted: nobody has used it', object=key_of(secret))
    except NotFound, Conflict:
        return  # gone, or used a moment ago
    except ApiError as e:
        log.warning('token was not deleted', object=key_of(secret), err=str(e))
