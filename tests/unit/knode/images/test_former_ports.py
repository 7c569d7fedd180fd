"""The names under which a copy of a saved cluster finds the images of its own registry."""

from kcore.contracts.registry import FOLDER
from knode.images.registry.hosted import FORMER_PORTS, FORMER_PORTS_MAX, Hosted, add_former_port, names_of


def test_the_registry_answers_to_its_port_and_to_those_of_the_clusters_that_it_is_a_copy_of(env, tmp_path):
    (tmp_path / FOLDER).mkdir()
    assert Hosted(env.disk, tmp_path, 5000).hosts == {'localhost:5000', '127.0.0.1:5000', '[::1]:5000'}
    for port in (5001, 5002, 5001):
        add_former_port(env.disk, tmp_path, port)
    assert Hosted(env.disk, tmp_path, 5000).hosts == names_of([5000, 5001, 5002])


def test_only_the_newest_former_ports_count_and_damage_before_them_does_no_harm(env, tmp_path):
    ports = range(6000, 6001 + FORMER_PORTS_MAX)
    (tmp_path / FOLDER).mkdir()
    (tmp_path / FOLDER / FORMER_PORTS).write_bytes(b'\xff ' + ' '.join(map(str, ports)).encode())
    assert Hosted(env.disk, tmp_path, 5000).hosts == names_of([5000, *ports[1:]])
