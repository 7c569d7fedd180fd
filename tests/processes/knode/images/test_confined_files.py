"""The files of the machine that a confined stand-in gets."""

import ctypes.util
import os
import re
import shutil
import tempfile
from pathlib import Path

from knode.images import confined


def test_a_loader_outside_the_prefix_of_python_is_visible_and_nothing_beside_it(tmp_path, monkeypatch):
    content = Path(shutil.which('true')).read_bytes()
    usual = re.search(rb'/lib[\w/-]*/ld-[\w.-]+', content)[0]
    with tempfile.TemporaryDirectory(dir='/tmp') as brew:  # the new path must not be longer than the usual one
        loader = f'{brew}/ld.so'
        os.symlink(usual, loader)
        python = tmp_path / 'bin/python'
        python.parent.mkdir()
        python.write_bytes(content.replace(usual, loader.encode().ljust(len(usual), b'\0')))
        python.chmod(0o755)
        monkeypatch.setattr(confined, 'PYTHON', str(python))
        monkeypatch.setattr(ctypes.util, 'dllist', lambda: ['', loader])
        assert [path for path in confined.visible_machine_paths() if path.startswith(brew)] == [loader]


def test_a_library_is_visible_where_its_link_leads_out_of_a_visible_directory(tmp_path):
    for name in ('lib/own.so', 'cellar/z.so', 'opt/ssl.so'):
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).touch()
    (tmp_path / 'lib/z.so').symlink_to('../cellar/z.so')
    files = [str(tmp_path / name) for name in ('lib/own.so', 'lib/z.so', 'opt/ssl.so', 'opt/gone.so')]
    assert confined._beyond([str(tmp_path / 'lib')], files) == {f'{tmp_path}/cellar/z.so', f'{tmp_path}/opt/ssl.so'}
