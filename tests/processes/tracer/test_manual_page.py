"""The page that is generated from the tracer's table imports all handlers, also where none of them could run."""

from tests.support.platforms.mac import Mac


def test_a_mac_shows_the_list_of_traced_calls(tmp_path):
    assert '`openat2`' in Mac(tmp_path).kctl('help traced-calls')
