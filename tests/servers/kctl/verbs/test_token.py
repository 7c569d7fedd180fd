"""A printed join token works at once. The API server of these tests has no controller manager."""

import contextlib
import json

import pytest

from kclient.blocking.jointokens import publish_cluster_info, token_secrets
from kcore.contracts.jointoken import SIGNATURE_PREFIX, JoinToken, is_signed_by
from kctl.verbs import token
from kctl.verbs.lib.session import GlobalFlags, Session
from kctl.verbs.lib.watching import states


@pytest.fixture
def session(server):
    with contextlib.closing(Session(GlobalFlags(kubeconfig=str(server)))) as opened:
        yield opened


def works(kctl, printed):
    made = JoinToken(printed.strip())
    data = json.loads(kctl('get', 'configmap/cluster-info', '-n', 'kube-public', '-o', 'json').out)['data']
    return is_signed_by(data['kubeconfig'], data.get(SIGNATURE_PREFIX + made.id, ''), made.bearer)


def test_create_waits_for_a_late_signer(kctl, session, monkeypatch):
    def signed_after_the_first_look(*args):
        for state in states(*args):
            yield state
            publish_cluster_info(session.http, token_secrets(session.http))

    monkeypatch.setattr(token, 'states', signed_after_the_first_look)
    made = kctl('token', 'create')
    assert (made.code, made.err) == (0, '')
    assert works(kctl, made.out)


def test_without_a_signer_the_token_comes_with_a_warning(kctl, monkeypatch):
    monkeypatch.setattr(token, 'SIGNED_WITHIN_S', 0)
    made = kctl('token', 'create')
    assert (made.code, works(kctl, made.out)) == (0, False)
    assert 'no controller manager has activated the token' in made.err
