"""The indexes of questions in the packages' docstrings lead to files."""

import ast
import re

import pytest

from tests.support.paths import ROOT


@pytest.mark.parametrize('package', ['kstore', 'kapi', 'kcontrol', 'knode', 'knode/network', 'kubeling/cluster'])
def test_each_answer_names_files_of_its_package_or_of_the_repository(package: str) -> None:
    docstring = ast.get_docstring(ast.parse((ROOT / package / '__init__.py').read_text())) or ''
    paths = re.findall(r'`([\w/]+(?:\.py|/))`', docstring.partition('Where to look')[2])
    assert paths
    assert [path for path in paths if not (ROOT / package / path).exists() and not (ROOT / path).exists()] == []
