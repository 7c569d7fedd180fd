"""`kctl create user`: a key, a certificate that the cluster signs for it, and a kubeconfig with both."""

import re

import click

from kclient.blocking.errors import CommandError, kubectl_text
from kclient.errors import ApiError
from kcore.meta.objects import Obj
from kctl.verbs.create.form import one_name
from kctl.verbs.lib.session import Session, Verb, with_session
from kctl.verbs.lib.targets import Target
from kctl.verbs.lib.watching import states
from kubeling.text.durations import parse_seconds

SIGNED_WITHIN_S = 30.0
"""After this time, `create user` reports that the request was not signed."""


@click.command('user', cls=Verb)
@with_session
@click.argument('args', nargs=-1, metavar='NAME')
@click.option('--group', 'groups', multiple=True, help='A group that it is in; may be repeated.')
@click.option('--lasts', default='', help='How long its certificate is valid, such as 720h. Default: a year.')
def command(session: Session, args: tuple[str, ...], groups: tuple[str, ...], lasts: str) -> None:
    """Print a kubeconfig with a certificate of its own: `create user alice --group dev`."""
    print(_create_user(session, one_name(args), groups, lasts).decode(), end='')


def _create_user(session: Session, name: str, groups: tuple[str, ...], lasts: str) -> bytes:
    """Create a user and return the kubeconfig.

    Raises CommandError, and ApiError if the caller may not approve requests.
    """
    from kclient import certificates  # noqa: PLC0415 — takes `cryptography` in
    from kubeling.cluster.pki.credentials import CONTEXT_ALIAS, kubeconfig  # noqa: PLC0415

    key = certificates.new_key()
    lasts_s = round(parse_seconds(lasts)) if lasts else None
    wanted = certificates.request(key, name, groups, signer=certificates.CLIENT_SIGNER, lasts_s=lasts_s)
    csr = session.http.call('POST', certificates.REQUESTS.path(), None, wanted)
    target = Target(session.catalog.find(certificates.REQUESTS.qualified), csr['metadata']['name'])
    try:
        _approve(session, target, csr, name)
        pem = _signed(session, target)
    finally:
        session.http.call('DELETE', target.path)
    config = session.config
    return kubeconfig(
        config.servers,
        config.ca_data or b'',
        pem,
        certificates.key_pem(key),
        name,
        name=re.sub(r'\.\d+$', '', config.cluster) or CONTEXT_ALIAS,
    )


def _approve(session: Session, target: Target, csr: Obj, user: str) -> None:
    condition = {
        'type': 'Approved',
        'status': 'True',
        'reason': 'KctlCreateUser',
        'message': f'user {user} was created',
    }
    try:
        session.http.call(
            'PUT',
            f'{target.path}/approval',
            None,
            {**csr, 'status': {'conditions': [condition]}},
        )
    except ApiError as e:
        raise CommandError(f'the certificate of {user} may not be approved by you: {kubectl_text(e)}') from e


def _signed(session: Session, target: Target) -> bytes:
    from kclient.certificates import NotIssued, issued  # noqa: PLC0415

    try:
        for csr in states(session, target, SIGNED_WITHIN_S):
            if csr is not None and (pem := issued(csr)) is not None:
                return pem
    except NotIssued as e:
        raise CommandError(f'the certificate was not issued: {e}') from e
    raise CommandError(f'nobody signed the certificate within {SIGNED_WITHIN_S:.0f} s: does a controller manager run?')
