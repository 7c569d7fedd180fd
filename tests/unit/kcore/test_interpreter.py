"""The check for the optional modules of Python."""

import re
import sys
from pathlib import Path

import pytest

from kcore import interpreter
from kubeling.packages import PACKAGES

ROOT = Path(__file__).parents[3]
OPTIONAL = 'bz2|compression|ctypes|curses|dbm|lzma|readline|sqlite3|ssl|tkinter|zlib'


def test_each_optional_module_that_the_product_imports_is_checked():
    statement = re.compile(rf'^ *(?:import|from) ({OPTIONAL})\b', re.MULTILINE)
    sources = (file.read_text() for package in PACKAGES for file in (ROOT / package).rglob('*.py'))
    imported = {name for text in sources for name in statement.findall(text)}
    assert imported == {name.partition('.')[0] for name in interpreter.MODULES}


def test_another_failed_import_keeps_its_own_error():
    with pytest.raises(ImportError, match='no_such_module'), interpreter.checked():
        __import__('no_such_module')


def test_a_missing_module_is_reported_before_the_block(monkeypatch):
    monkeypatch.setitem(sys.modules, '_zstd', None)
    with pytest.raises(SystemExit, match=r'needs compression\.zstd, which'), interpreter.checked():
        pytest.fail('the block has run')


def test_a_module_that_goes_missing_explains_a_failed_import(monkeypatch):
    def load():
        monkeypatch.setitem(sys.modules, '_zstd', None)
        __import__('_zstd')

    with pytest.raises(SystemExit, match='libzstd-dev'), interpreter.checked():
        load()
