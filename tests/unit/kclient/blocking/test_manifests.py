"""Reading manifests: what is accepted, and what the errors say."""

import errno
import socket
from pathlib import PurePosixPath

import pytest

from kclient.blocking import manifests
from kclient.blocking.errors import CommandError
from kcore.env import Env
from tests.support.damage import unreadable

HEAD = 'apiVersion: v1\nkind: ConfigMap\n'


def parsed(text):
    return [manifest.obj for manifest in manifests.parse(text.encode(), 'in.yaml')]


@pytest.mark.parametrize(
    ('text', 'meta'),
    [
        ('', {}),
        ('metadata:', {}),
        ('metadata: {name: "1.10", labels: {a: "no", b: null}}', {'name': '1.10', 'labels': {'a': 'no', 'b': None}}),
    ],
)
def test_metadata_may_be_missing_and_its_texts_may_be_null(text, meta):
    assert parsed(HEAD + text) == [{'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': meta}]


@pytest.mark.parametrize(
    ('text', 'complaint'),
    [
        ('- a', 'an object is expected, not list'),
        ('kind: ConfigMap', 'an object without apiVersion'),
        ('apiVersion: v1\nkind: ""', 'an object without kind'),
        (HEAD + 'metadata: text', 'metadata: a mapping is expected, not str'),
        (HEAD + 'metadata: {name: 1.10}', 'metadata.name: text is expected, not float'),
        (HEAD + 'metadata: {namespace: no}', 'metadata.namespace: text is expected, not bool'),
        (HEAD + 'metadata: {labels: [a]}', 'metadata.labels: a mapping is expected, not list'),
        (HEAD + 'metadata: {labels: {a: 1}}', 'metadata.labels.a: text is expected, not int'),
        (HEAD + 'metadata: {annotations: {a: {}}}', 'metadata.annotations.a: text is expected, not dict'),
    ],
)
def test_a_document_of_the_wrong_shape_is_refused_with_its_file_and_field(text, complaint):
    with pytest.raises(CommandError, match=f'^in.yaml: {complaint}'):
        parsed(text)


@pytest.mark.parametrize('end', ['', '\n'])
def test_a_block_of_text_at_the_end_of_a_file_ends_with_one_newline(end):
    (obj,) = parsed(f'{HEAD}data:\n  a: |+\n    last{end}')
    assert obj['data'] == {'a': 'last\n'}


def test_the_servers_error_about_an_object_is_introduced_with_the_action_and_the_file():
    assert manifests.Manifest({}, 'in.yaml').doing('creating') == 'error when creating "in.yaml"'


def test_a_file_that_cannot_be_read_is_named_once_with_the_reason(tmp_path, monkeypatch):
    def refuse(_disk, path, _bytes_max):
        raise PermissionError(errno.EACCES, 'Permission denied', str(path))

    file = tmp_path / 'in.yaml'
    file.touch()
    monkeypatch.setattr(type(Env.real().disk), 'read', refuse)  # no mode keeps root out
    with pytest.raises(CommandError) as raised:
        manifests.read([str(file)])
    assert str(raised.value) == f'{file}: Permission denied'


def test_a_download_that_stalls_is_given_up(monkeypatch):
    monkeypatch.setattr('kclient.blocking.download.SILENCE_S', 0.01)
    monkeypatch.setenv('no_proxy', '*')
    with socket.create_server(('127.0.0.1', 0)) as silent:
        url = f'http://127.0.0.1:{silent.getsockname()[1]}/in.yaml'
        with pytest.raises(CommandError, match=f'unable to read URL "{url}": .*Timeout on reading'):
            manifests.read([url])


@pytest.mark.parametrize(
    ('recursive', 'read'),
    [(False, ['a.json', 'b.yaml', 'c.yml']), (True, ['a.json', 'b.yaml', 'c.yml', 'd.yaml/e.yaml'])],
)
def test_a_directory_gives_its_json_and_yaml_files_in_order_and_those_below_on_request(tmp_path, recursive, read):
    (tmp_path / 'd.yaml').mkdir()
    for name in ('c.yml', 'a.json', 'b.yaml', 'b.yaml.orig', 'README', 'd.yaml/e.yaml'):
        (tmp_path / name).write_text('{"apiVersion": "v1", "kind": "ConfigMap"}')
    found = manifests.read([str(tmp_path)], recursive=recursive)
    assert [manifest.source for manifest in found] == [str(tmp_path / name) for name in read]


def test_python_values_that_json_lacks_become_text_and_bytes_are_refused():
    plain = [None, True, 1, 1.5, 'a']
    assert manifests.jsonable({80: plain, True: PurePosixPath('/data')}, 'dict') == {'80': plain, 'true': '/data'}
    with pytest.raises(CommandError, match='dict: binary values must be base64 text'):
        manifests.jsonable({'data': {'key': b'raw'}}, 'dict')


@pytest.mark.parametrize('broken', ['b.yaml', 'below', 'below/c.yaml'])
def test_a_directory_is_read_whole_or_not_at_all(tmp_path, broken):
    (tmp_path / 'below').mkdir()
    for name in ('a.yaml', 'b.yaml', 'below/c.yaml'):
        (tmp_path / name).write_text(f'{HEAD}metadata: {{name: {PurePosixPath(name).stem}}}')
    assert [each.name for each in manifests.read([str(tmp_path)], recursive=True)] == ['a', 'b', 'c']
    with unreadable(tmp_path / broken), pytest.raises(CommandError, match=f'{broken}: Input/output error'):
        manifests.read([str(tmp_path)], recursive=True)


def test_empty_documents_are_skipped():
    assert [obj['kind'] for obj in parsed(f'---\n# nothing\n---\nnull\n---\n{HEAD}---\n')] == ['ConfigMap']


def test_a_name_is_a_pattern_only_if_no_file_has_it_and_a_link_to_a_directory_is_not_entered(tmp_path):
    def sources(name):
        return [PurePosixPath(each.source).name for each in manifests.read([str(tmp_path / name)], recursive=True)]

    for name in ('a.yaml', 'b.yaml', '[a].yaml'):
        (tmp_path / name).write_text(HEAD)
    (tmp_path / 'loop').symlink_to('.')
    assert sources('[a].yaml') == ['[a].yaml']
    assert sources('[ab].yaml') == ['a.yaml', 'b.yaml']
    assert sources('.') == ['[a].yaml', 'a.yaml', 'b.yaml']
    with pytest.raises(CommandError, match=r'^the path ".*c\*" does not exist$'):
        sources('c*')
