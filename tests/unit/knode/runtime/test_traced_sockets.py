"""The tracer's tables about sockets grow with the open sockets, and not with the closed ones."""

from unittest import mock

from knode.runtime.tracer.sockets import known


def test_closed_sockets_are_forgotten_with_few_listings_of_the_open_ones(monkeypatch):
    labels = [b'socket:[%d]' % number for number in range(1000)]
    listing = mock.Mock(return_value=[(label, None) for label in labels[:100]])
    monkeypatch.setattr(known, 'descriptors_of', listing)
    monkeypatch.setattr(known, 'NEWEST_KEPT', 10)
    table = known.WhileOpen()
    thread = mock.Mock()
    for label in labels:
        table.store(thread, label, label, 'known')
    assert table.values.keys() >= {*labels[:100], *labels[-10:]}
    assert len(table.values) <= 210
    assert listing.call_count <= 10
