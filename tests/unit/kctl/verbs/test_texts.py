"""The forms of JSON and of tables, and the advice that follows a failed build."""

import errno

import pytest

from kclient.blocking.jsonpath import compact_json
from kctl.main import main
from kctl.printers import to_json
from kctl.verbs.lib.describers.page import tabulate
from kubeling.build.errors import BuildError


def test_json_has_sorted_keys_and_keeps_other_letters_than_ascii():
    obj = {'b': 'é', 'a': [1]}
    assert to_json(obj) == '{\n    "a": [\n        1\n    ],\n    "b": "é"\n}\n'
    assert compact_json(obj) == '{"a":[1],"b":"é"}'


def test_a_column_of_a_description_is_no_wider_than_its_cells():
    assert tabulate(['a\tb', 'cc\td']) == 'a   b\ncc  d'


@pytest.mark.needs('linux')
@pytest.mark.parametrize(
    ('number', 'advice'), [(errno.ENOSPC, '`kctl image prune` empties the cache of the builder.\n'), (errno.EIO, '')]
)
def test_a_build_that_fails_on_a_full_disk_says_how_to_make_room(monkeypatch, capsys, number, advice):
    def fail(command, directory):
        raise BuildError('the layer was not written') from OSError(number, 'failed')

    monkeypatch.setattr('kctl.verbs.image_build._Command.run', fail)
    assert main(['image', 'build', '.']) == 1
    assert capsys.readouterr().err == f'error: the layer was not written\n{advice}'
