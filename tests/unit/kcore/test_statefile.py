"""State files with a checksum."""

import json
from pathlib import Path
from typing import Any

import pytest

from kcore.env import Env
from kcore.statefile import Damaged, add_checksum, read_state, verify_checksum, write_state


@pytest.mark.parametrize('state', [{}, {'address': '127.64.2.3', 'name': 'ü', 'list': [1, None]}])
def test_a_state_file_is_read_back_and_stays_json_for_older_readers(state: dict[str, Any], tmp_path: Path) -> None:
    disk = Env.real().disk
    path = tmp_path / 'state.json'
    write_state(disk, path, state)
    assert read_state(disk, path) == state
    assert json.loads(path.read_bytes()).items() >= state.items()


def test_a_file_of_an_older_release_is_read_as_it_is() -> None:
    assert verify_checksum(b'\xef\xbb\xbf{\r\n "checksum": 1\r\n}\n') == {'checksum': 1}


def test_every_flipped_bit_and_every_cut_is_noticed() -> None:
    data = add_checksum(b'{"value":"CANARY-1000"}')
    flipped = [data[:i] + bytes([data[i] ^ 1 << bit]) + data[i + 1 :] for i in range(len(data)) for bit in range(8)]
    for damaged in (*flipped, *(data[:i] for i in range(len(data))), bytes(len(data))):
        with pytest.raises(Damaged):
            verify_checksum(damaged)


def test_the_error_names_the_file(tmp_path: Path) -> None:
    (tmp_path / 'state.json').write_bytes(b'{"cut":')
    with pytest.raises(Damaged, match=r'state\.json is damaged: it is not a whole JSON object'):
        read_state(Env.real().disk, tmp_path / 'state.json')
