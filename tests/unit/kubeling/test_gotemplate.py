"""Go's templates, as `--format` takes them."""

import random
from contextlib import suppress

import pytest

from kclient.blocking.errors import CommandError
from kubeling.text import formats
from kubeling.text.gotemplate import render
from kubeling.text.govalues import FUNCTIONS, GoMap

VALUE = {'Id': 'abc', 'Up': True, 'Tags': ['a:1', 'b'], 'Nets': [{'Net': 'x'}], 'Labels': GoMap({'z': '1', 'a.b': '2'})}


@pytest.mark.parametrize(
    ('template', 'text'),
    [
        ('{{.Id}} {{ .ID }} {{.Up}} {{.Tags}} {{.Labels}}', 'abc abc true [a:1 b] map[a.b:2 z:1]'),
        ('{{(index .Nets 0).Net}}{{index .Labels "a.b"}}{{index .Labels `no`}}', 'x2'),
        ('{{json .Labels.no}} {{.Labels.no.deeper}} {{.Nets | json}}', 'null <no value> [{"Net":"x"}]'),
        ('{{range $k, $v := .Labels}}{{$k}}={{$v}}{{.}}{{$.Id}},{{end}}', 'a.b=22abc,z=11abc,'),
        ('{{range $t := .Tags}}{{$t}}{{end}}{{range .Labels.no}}x{{else}}-{{end}}', 'a:1b-'),
        ('{{if not .Up}}1{{else if eq .Id "x" "abc"}}2{{else}}3{{end}}4', '24'),
        ('{{with index .Tags 0}}{{join (split . ":") "}}"}}{{end}}', 'a}}1'),
        ('a {{- $n := len .Tags -}} b{{/* c */}} {{printf "%02d|%-3.2s|%q" $n .Id .Id}}', 'ab 02|ab |"abc"'),
        ('{{or .Labels.no (slice .Id 1)}} {{and .Up (gt 1 2)}}', 'bc false'),
    ],
)
def test_a_template_prints_what_go_prints(template, text):
    assert render(template, VALUE) == text


@pytest.mark.parametrize(
    ('template', 'error'),
    [
        ('{{.No}}', 'no entry for key "No"'),
        ('{{.Id', 'unclosed action'),
        ('{{if .Up}}', 'if has no end'),
        ('{{end}}', 'unexpected end'),
        ('{{(.Id}}', 'unclosed left paren'),
        ('{{.Id)}}', 'unexpected right paren'),
        ('{{}}', 'a single value'),
        ('{{index .Tags 2}}', 'error calling index'),
        ('{{title .Id}}', 'function "title" not defined'),
        ('{{range .Id}}{{end}}', "can't iterate over abc"),
    ],
)
def test_a_mistake_in_a_template_is_named(template, error):
    with pytest.raises(CommandError, match=error):
        render(template, VALUE)


@pytest.mark.parametrize('rows', [[], [{'ID': '1', 'State': 'up'}]])
def test_a_table_has_headings_also_without_rows(rows):
    lines = formats.listed(rows, {'ID': 'IMAGE ID'}, r'table {{.ID}}\t{{.State}}')
    assert lines == ['IMAGE ID   STATE', '1          up'][: 1 + len(rows)]


def test_a_random_template_gives_a_text_or_an_error_of_the_command():
    rng = random.Random(1)
    syntax = (
        'if with range else end ( ) ).Id | := , $a $ . .Id .Tags .Labels .Labels.no nil -1 1e999 "%d" "" " ` - }}{{'
    )
    words = [*FUNCTIONS, *syntax.split()]
    texts = set()
    for _ in range(5000):
        action = ' '.join(rng.choices(words, k=rng.randrange(5)))
        with suppress(CommandError):
            texts.add(render('{{' + action + rng.choice(['}}', '}}{{.}}{{end}}']), VALUE))
    assert len(texts) > 20, texts
