"""The files that a build reads beside its context."""

import pytest

from kubeling.build import contexts
from kubeling.build.errors import BuildError


def test_a_file_is_read_up_to_its_limit(tmp_path):
    file = tmp_path / 'Dockerfile'
    file.write_bytes(b'four')
    assert contexts.read(str(file), 4) == b'four'
    with pytest.raises(BuildError, match='Dockerfile'):
        contexts.read(str(file), 3)


@pytest.mark.parametrize('name', ['.dockerignore', '.containerignore', 'Dockerfile.dockerignore'])
@pytest.mark.parametrize(
    'content',
    [
        *('passwörter.txt\r\n'.encode(encoding) for encoding in ('utf-16', 'utf-16-be', 'utf-32', 'cp1252')),
        b'logs\n' + 'passwords.txt\r\n'.encode('utf-16-le'),  # PowerShell's `>>`
    ],
)
def test_an_ignore_file_in_another_encoding_is_refused(tmp_path, name, content):
    (tmp_path / name).write_bytes(content)
    with pytest.raises(BuildError, match=f'{name}.* is not UTF-8.*; save it as UTF-8$'):
        contexts.context(str(tmp_path), str(tmp_path / 'Dockerfile'))


@pytest.mark.parametrize('ending', [b'\n', b'\r\n', b'\r'])
def test_an_ignore_file_may_have_a_mark_any_line_ending_and_any_comment(tmp_path, ending):
    (tmp_path / '.dockerignore').write_bytes(ending.join((b'\xef\xbb\xbfa', b'# f\xfcr', 'ö'.encode())))
    assert contexts.context(str(tmp_path)) == contexts.Context(tmp_path.resolve(), ('a', 'ö'))


def test_a_dockerfile_in_utf_16_is_refused_by_its_name(tmp_path):
    (tmp_path / 'Dockerfile').write_text('FROM scratch\r\n', encoding='utf-16')
    with pytest.raises(BuildError, match=r'Dockerfile is not UTF-8 text at byte 3; save it as UTF-8$'):
        contexts.text_of(str(tmp_path / 'Dockerfile'), str(tmp_path))
