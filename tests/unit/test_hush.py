"""The search for secrets finds what it must, and every test that makes a Secret marks its value."""

import base64
import re
from pathlib import Path

import pytest

from kapi.storage.codec import encode
from knode.logs.directory import LogDirectory
from tests.support.hush import MARK, hushed, leaks
from tests.support.paths import TESTS

MAKES = re.compile(r"'stringData'|make\(SECRETS|stringData=|'secret', 'generic'")
JWT = 'eyJhbGciOiJFUzI1NiIsImtpZCI6IjEifQ.eyJpc3MiOiJodHRwczovL2t1YmVybmV0ZXMuZGVmYXVsdCJ9.' + 'x' * 60
PEM = '-----BEGIN PRIVATE KEY-----\n' + 'M' * 64
STORED = encode({'apiVersion': 'v1', 'kind': 'Secret', 'metadata': {'name': 's'}}).decode()
SHOWN = [MARK, f'x{MARK}', MARK.encode().hex(), JWT, PEM, '{"kind":"Secret","metadata":{}}', STORED]
SHOWN += [base64.b64encode(b' ' * n + hushed('more').encode()).decode() for n in range(4)]


@pytest.mark.parametrize('text', SHOWN, ids=lambda t: t[:20])
def test_a_leaked_secret_is_found_in_any_encoding(tmp_path: Path, text: str) -> None:
    path = tmp_path / 'logs' / 'api-1.log'
    path.parent.mkdir()
    path.write_bytes(b'\0' * 4096 + text.encode() + b'\xff' * 10)
    found = leaks(tmp_path)
    path.unlink()  # this run too is looked through
    assert [f.partition(':')[0] for f in found] == ['logs/api-1.log']


@pytest.mark.parametrize('home', ['pki/ca.key', 'kubeconfig', 'node-1/pods/u/volumes/v/password'])
def test_a_secret_in_a_file_meant_for_secrets_is_no_leak(tmp_path: Path, home: str) -> None:
    path = tmp_path / home
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(hushed('x'))
    found = leaks(tmp_path)
    path.unlink()
    assert found == []


def test_a_secret_that_a_pod_printed_is_no_leak_while_the_pod_remains(tmp_path: Path) -> None:
    link = tmp_path / 'node-1' / 'pods' / 'u' / 'logs'
    link.parent.mkdir(parents=True)
    LogDirectory(tmp_path / 'node-1' / 'log').open({'metadata': {'namespace': 'n', 'name': 'p', 'uid': 'u'}}, link)
    (link / '0.log').write_text(hushed('x'))
    found = leaks(tmp_path)
    (link / '0.log').unlink()
    assert found == []


def test_a_secret_is_found_in_a_file_that_is_replaced_during_the_search(tmp_path: Path, monkeypatch) -> None:
    temporary, path = tmp_path / '.pod.json.tmp', tmp_path / 'pod.json'
    path.touch()
    temporary.write_text(hushed('x'))
    read_bytes = Path.read_bytes

    def read_after_the_rename(file):
        if file == temporary:
            temporary.replace(path)
        return read_bytes(file)

    monkeypatch.setattr(Path, 'read_bytes', read_after_the_rename)
    found = leaks(tmp_path)
    path.unlink()
    assert [f.partition(':')[0] for f in found] == ['pod.json']


def test_a_test_that_makes_a_secret_marks_its_value() -> None:
    makers = [p for p in TESTS.rglob('test_*.py') if p != Path(__file__) and MAKES.search(p.read_text())]
    unmarked = [str(p) for p in makers if 'from tests.support.hush import' not in p.read_text()]
    assert len(makers) > 8
    assert unmarked == []
