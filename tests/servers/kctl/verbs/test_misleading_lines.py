"""Command lines that look right, and that kubectl refuses or reads in another way."""

import pytest

NO_DASHES = 'exec [POD] [COMMAND] is not supported anymore. Use exec [POD] -- [COMMAND] instead'
ENV_FILE = 'from-env-file cannot be combined with from-file or from-literal'


@pytest.mark.parametrize(
    ('line', 'error'),
    [
        ('exec web true', NO_DASHES),
        ('exec web ls -- /', NO_DASHES),
        ('exec -- web true', 'pod, type/name or --filename must be specified'),
        ('exec web --', 'you must specify at least one command for the container'),
        ('create cm a --from-env-file=env --from-literal=c=d', ENV_FILE),
        ('create secret generic a --from-env-file=env --from-file=env', ENV_FILE),
    ],
)
def test_a_line_is_refused_with_the_words_of_kubectl(kctl, monkeypatch, tmp_path, line, error):
    (tmp_path / 'env').write_text('a=b\n')
    monkeypatch.chdir(tmp_path)
    done = kctl(*line.split())
    assert (done.code, done.err) == (1, f'error: {error}\n')


@pytest.mark.parametrize(('name', 'text'), [('jsonpath', '.kind'), ('jsonpath-as-json', '[\n    ".kind"\n]\n')])
def test_a_template_without_braces_is_plain_text(kctl, name, text):
    assert kctl('get', 'namespace', 'default', '-o', f'{name}=.kind').out == text
