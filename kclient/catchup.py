"""The clients' sides of `kcore.contracts.catchup`: waiting for the components, and answering as one of them."""

import asyncio
import math
from typing import NoReturn

from kclient.api import REQUEST_DEADLINE_S, Client, expect_success
from kclient.errors import ClientError
from kcore.contracts import catchup
from kcore.loggers import LibraryLogger

log = LibraryLogger('kclient.catchup')

POLL_S = 0.005
"""How often a component checks its progress while a question is open."""
PATIENCE_S = 0.8 * catchup.REPEAT_S
"""How long a component tries to catch up before it reports which of its parts still lag."""


async def caught_up(client: Client, *, timeout_s: float = catchup.TIMEOUT_S) -> None:
    """Wait until a Kubeling cluster has applied all writes so far, and the writes that follow from them.

    That covers the controllers, the scheduler, Service proxies, DNS, NetworkPolicies and the ingress. It does not wait
    for pods or timers. Raises Timeout, which names what lags, and NotFound if the server is another Kubernetes.
    """
    if not 0 < timeout_s < math.inf:
        raise ValueError(f'the timeout must be positive and finite, not {timeout_s:g}s')
    params = {'timeout': f'{timeout_s:f}s'}
    response = await client.request(
        'GET', catchup.CAUGHT_UP_PATH, params=params, deadline_s=timeout_s + REQUEST_DEADLINE_S
    )
    await expect_success(response)


async def answer_questions(client: Client) -> NoReturn:
    """Answer the API servers' catch-up questions for a component. `client` comes from `Client.of_component`."""
    progress = client.progress
    headers = {catchup.HEADER: progress.component}
    while True:
        await progress.asked.wait()
        progress.asked.clear()
        revision = progress.target_revision
        lags = await _remaining_lags(client, revision)
        body = {'revision': revision, 'lags': lags[: catchup.LAGS_MAX], 'dependencies': progress.dependencies()}
        try:
            await expect_success(await client.request('POST', catchup.ANSWER_PATH, body=body, headers=headers))
        except ClientError as e:
            log.warning('progress was not reported', err=str(e))


async def _remaining_lags(client: Client, revision: int) -> list[str]:
    """Wait until nothing lags, but at most PATIENCE_S. Returns what lags then."""
    clock = client.env.clock
    end = clock.monotonic() + PATIENCE_S
    while True:
        await asyncio.sleep(POLL_S)
        lags = client.progress.lags(revision)
        if not lags or clock.monotonic() >= end:
            return lags
