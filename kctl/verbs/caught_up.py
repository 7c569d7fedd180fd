"""`kctl caught-up`: wait until the cluster's components have applied all writes."""

import click

from kclient.blocking.errors import CommandError
from kclient.blocking.http import ANSWER_S
from kclient.errors import ApiError
from kcore.contracts import catchup
from kctl.verbs.lib.session import Session, Verb, say, with_session
from kubeling.text.durations import parse_seconds


@click.command('caught-up', cls=Verb)
@with_session
@click.option('--timeout', default=f'{catchup.TIMEOUT_S:g}s', help='Fail after this time, and name what lags.')
def command(session: Session, timeout: str) -> None:
    """Wait until the cluster has applied all writes so far.

    That covers the controllers, the scheduler, Service proxies, DNS, NetworkPolicies and the ingress. It does not wait
    for pods: use `rollout status` or `wait` first.
    """
    timeout_s = parse_seconds(timeout)
    if timeout_s <= 0:
        raise CommandError(f'--timeout must be positive, not {timeout}')
    try:
        session.http.wait_for(catchup.CAUGHT_UP_PATH, {'timeout': f'{timeout_s:f}s'}, within_s=timeout_s + ANSWER_S)
    except ApiError as e:
        if e.code == 404:
            raise CommandError('this server cannot tell: it is not Kubeling') from None
        raise
    say('the cluster has caught up')
