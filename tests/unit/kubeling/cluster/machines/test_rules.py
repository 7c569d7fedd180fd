"""Which members vote, which releases run together, and which certificates are revoked."""

from datetime import UTC, datetime, timedelta
from unittest.mock import Mock

import pytest

from kcore.contracts import revocation
from kubeling.cluster.machines.members import promotions
from kubeling.cluster.machines.versions import Release, obstacle


@pytest.mark.parametrize(
    ('voters', 'learners', 'active', 'promoted'),
    [(1, 1, 1, 0), (1, 2, 1, 0), (1, 2, 2, 2), (2, 1, 1, 1), (3, 1, 1, 0), (3, 2, 2, 2), (4, 2, 2, 1), (5, 2, 2, 0)],
)
def test_learners_are_promoted_only_to_an_odd_number_of_running_voters(voters, learners, active, promoted):
    status = {'voters': range(voters), 'learners': range(10, 10 + learners), 'active': range(10 + active)}
    assert len(promotions(status)) == promoted


@pytest.mark.parametrize(
    ('version', 'server', 'why'),
    [
        ('0.10.0', True, ''),
        ('0.9.7', False, ''),
        ('0.8.0', False, ''),
        ('0.10.0', False, 'servers must be upgraded'),
        ('0.8.0', True, 'agents must be downgraded'),
        ('0.11.0', True, 'more than one minor version'),
        ('1.9.0', True, 'more than one minor version'),
    ],
)
def test_releases_differ_by_one_minor_version_and_servers_go_first(version, server, why):
    found = obstacle(Release('new', version, server), [Release('s', '0.9.0', True), Release('a', '0.9.1', False)])
    assert why in found
    assert bool(found) == bool(why)


@pytest.mark.parametrize(
    ('user', 'group', 'issued_s', 'revoked'),
    [
        ('system:node:km3', 'system:nodes', -1, True),
        ('system:node:km3', 'system:nodes', 1, False),
        ('system:node:km4', 'system:nodes', -1, False),
        ('km3', 'people', -1, False),
        ('kubernetes-admin', 'kubeling:server:old', 1, True),
        ('system:node:km3', 'kubeling:server:new', -1, False),
    ],
)
def test_a_removal_revokes_that_machine_but_not_a_later_one_of_its_name(user, group, issued_s, revoked):
    now = datetime(2030, 1, 1, tzinfo=UTC)
    begins = now + timedelta(seconds=issued_s) - revocation.BACKDATE
    assert revocation.revoked(revocation.entries('km3', 'old', now), user, [group], begins) == revoked


@pytest.mark.parametrize(
    ('removed', 'node', 'revoked', 'reads'),
    [('km3', 'km3', True, 1), ('km3', 'km4', False, 1), ('km3', '', False, 0), ('', 'km3', False, 0)],
)
def test_a_peers_certificate_is_read_only_if_a_machine_was_removed(monkeypatch, removed, node, revoked, reads):
    listed = revocation.entries(removed, '', datetime(2030, 1, 1, tzinfo=UTC)) if removed else {}
    subject = ((('organizationName', 'system:nodes'),), (('commonName', f'system:node:{node}'),))
    certificate = {'subject': subject, 'notBefore': 'Dec 31 00:00:00 2029 GMT'} if node else None
    judge = Mock(wraps=revocation.revoked)
    monkeypatch.setattr(revocation, 'revoked', judge)
    assert (revocation.revokes(listed, certificate), judge.call_count) == (revoked, reads)
