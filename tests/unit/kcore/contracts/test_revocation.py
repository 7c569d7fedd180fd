"""Which certificates the removal of a machine revokes."""

from datetime import UTC, datetime

import pytest

from kcore.contracts.revocation import entries, revokes

LISTED = entries('gone', 'uid-1', datetime(2026, 1, 1, 12, 5, tzinfo=UTC))


def certificate(user: str, group: str, begins: str) -> dict:
    subject = (('countryName', 'kubeling:server:uid-1'),), (('organizationName', group),), (('commonName', user),)
    return {'subject': subject, 'notBefore': f'Jan  1 {begins} 2026 GMT'}


@pytest.mark.parametrize(
    ('user', 'group', 'begins', 'is_revoked'),
    [
        ('system:node:gone', 'system:nodes', '12:00:00', True),
        ('system:node:gone', 'system:nodes', '12:00:01', False),
        ('system:node:other', 'system:nodes', '11:00:00', False),
        ('gone', 'people', '11:00:00', False),
        ('anybody', 'kubeling:server:uid-1', '13:00:00', True),
        ('system:node:gone', 'kubeling:server:uid-2', '11:00:00', False),
    ],
)
def test_all_certificates_of_the_server_and_the_earlier_ones_of_its_node_are_revoked(user, group, begins, is_revoked):
    assert revokes(LISTED, certificate(user, group, begins)) is is_revoked


def test_nothing_is_revoked_without_an_entry_or_without_a_certificate():
    assert not revokes({}, certificate('system:node:gone', 'system:nodes', '11:00:00'))
    assert not revokes(LISTED, None)
