"""Who gives way at a limit that clients and their destinations share."""

from kcore.shares import SharesByDestination


def held(*items):
    """Items such as `ax1`, of the client `a` to the destination `x`."""
    shares = SharesByDestination()
    for item in items:
        shares.add(item, item[0], item[1])
    return shares


def test_the_largest_client_loses_its_newest_to_its_largest_destination():
    shares = held('ax1', 'ax2', 'ay1', 'bx1')
    assert shares.giving_way('b', 'x') == 'ax2'
    assert shares.holder('ax2') == ('a', 'x')


def test_a_client_gains_nothing_from_others_by_dialling_many_destinations():
    assert held('ax1', 'ay1', 'az1', 'bx1', 'bx2', 'bx3').giving_way('a', 'w') is None


def test_a_client_with_its_share_makes_room_only_for_another_destination():
    shares = held('ax1', 'ax2')
    assert (shares.giving_way('a', 'y'), shares.giving_way('a', 'x')) == ('ax2', None)


def test_what_is_discarded_counts_no_more():
    shares = held('ax1', 'ax2')
    for item in ('ax1', 'ax2', 'ax2'):
        shares.discard(item)
    assert ([*shares], shares.giving_way('a', 'y'), shares._of_client) == ([], None, {})


def test_the_longest_idle_item_is_of_the_largest_clients_largest_destination():
    shares = held('ay1', 'ax1', 'ax2', 'bx1')
    assert shares.longest_idle('b', 'z') == 'ax1'
    shares.touch('ax1')
    assert shares.longest_idle('b', 'z') == 'ax2'
