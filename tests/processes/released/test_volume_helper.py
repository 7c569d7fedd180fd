"""An agent of release 0.2.1 starts this release's helper for volumes once the files have been replaced."""

from __future__ import annotations

import json
import subprocess
import sys

from scripts.imports import ROOT


def test_its_export_of_an_idle_volume_is_not_torn(tmp_path):
    (tmp_path / 'data').mkdir()
    (tmp_path / 'data' / 'table').write_text('rows')
    with (tmp_path / 'archive').open('wb') as archive:
        request = json.dumps({'ids': 'root', 'calls': [['export', str(tmp_path), False, archive.fileno()]]})
        argv = [sys.executable, ROOT / 'knode/localvolumes/__main__.py']
        answer = subprocess.check_output(argv, input=request, text=True, pass_fds=[archive.fileno()])
    assert json.loads(answer) == [{'torn': False}]
    assert b'rows' in (tmp_path / 'archive').read_bytes()
