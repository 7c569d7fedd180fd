"""JSONPaths. The results and failures of strict searches are those of kubectl 1.33."""

import random

import pytest

from kcore.meta.jsonpath import JsonPath, PathError

VALUE = {
    'null': None,
    'm': {'a.b': 1, 'a': {'b': 2}, 'c:d': 3, 'e.f': 4},
    'it': [
        {'n': 1, 's': 'x', 'l': [], 'b': True, 'z': None},
        {'n': 22, 's': 'y)', 'l': [1, 2], 'b': False},
        {'n': 3, 's': '1', 'l': [3]},
    ],
}


@pytest.mark.parametrize(
    ('path', 'found'),
    [
        ('$.it[0] .n', [1]), ('.m.c:d', [3]), (r'.m.a\.b', [1]), (".m['a.b']", [2]), ('.no.such', []), ('.null[0]', []),
        ('.it[-2:].n', [22, 3]), ('.it[::2].n', [1, 3]), ('.it[].n', [1]), ('.it[5:5]', []), ('.it[1].l.*', [1, 2]),
        (".it[0,1]['n','s']", [1, 22, 'x', 'y)']), ('.it[1:].l[0,0:1]', [1, 3, 1, 3]), ('.it..l', [[], [1, 2], [3]]),
        ('.it[?(@.z)].n', [1]), ('.it[?(@.b)].n', [1, 22]), ('.it[?(@.s=="y)")].n', [22]), ('.it[?("x"==@.s)].n', [1]),
        ('.it[?(@.n==@.n)].n', [1, 22, 3]), ('.it[?(@.b != true)].n', [22]), ('.it[?(@.n>=3)].n', [22, 3]),
    ],
)  # fmt: skip
def test_a_path_finds_its_values(path, found):
    assert JsonPath(path).find(VALUE) == JsonPath(path).find(VALUE, tolerant=True) == found


@pytest.mark.parametrize(
    ('path', 'found'),
    [
        ('.it[?(@.s==1)].n', []), ('.it[?(@.n>1.5)].n', [22, 3]), ('.it[?(@.z=="a")].n', []), ('.m.a[*]', [2]),
        ('.it[1:9].n', [22, 3]), ('.it[?(@.l[0]==1)].n', [22]), ('.m[?(@.a)].c:d', [3]), ('.m[0]', []),
    ],
)  # fmt: skip
def test_only_a_tolerant_search_goes_on_where_client_go_fails(path, found):
    assert JsonPath(path).find(VALUE, tolerant=True) == found
    with pytest.raises(PathError):
        JsonPath(path).find(VALUE)


@pytest.mark.parametrize('path', ['.a b', '.a[', '.a[x]', '.a[::0]', '.a[?(@.n=1)]', '.a[?()]', ".a['b]", '.a,b'])
def test_a_malformed_path_is_refused(path):
    with pytest.raises(PathError):
        JsonPath(path)


def test_random_paths_give_results_or_a_path_error():
    rng = random.Random(1)
    words = [*'.[]*@$,:\'"\\ -019)', '..', '.it', '.l', '.n', '[?(@', ')]', '==', '<', '[0]', '[*]']
    for _ in range(5_000):
        try:
            path = JsonPath(''.join(rng.choices(words, k=rng.randrange(9))))
            strict = path.find(VALUE)
        except PathError:
            continue
        assert path.find(VALUE, tolerant=True) == strict
