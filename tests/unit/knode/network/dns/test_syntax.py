"""Where a Corefile needs its line breaks. CoreDNS 1.8.4 starts with each text of READ, and with none of REFUSED."""

import pytest

from knode.network.dns.corefile import parse
from knode.network.dns.syntax import CorefileError, read

FORWARD = 'forward . 192.0.2.1'
HOSTS = 'hosts {\n 192.0.2.2 a.test\n}'
READ = [
    f'test {{ {FORWARD}\n}}',
    f'test\n{{\n {FORWARD}\n}}',
    f'test {{\r\n {FORWARD}\r\n}}\r\n',
    f'other {{\n errors\n}} test {{\n {FORWARD}\n}}',
    f'other,\ntest {{\n {FORWARD}\n}}',
    f'\ufefftest {{\n {FORWARD}\n}}',
    f'test {{\n {FORWARD}#comment\n}}',
    f'test {{ # a form feed\f ends no comment\n {FORWARD}\n}}',
    f'test "{{"\n {FORWARD}\n"}}"',
    f'test {{\n log . "a \\" {{\n}} b"\n {FORWARD}\n}}',
    f'test {{\n {FORWARD} {{ }}\n}}',
    f'test {{\n {FORWARD} {{ policy random }}\n}}',
    f'test {{\n {FORWARD} {{ max_fails 3 }}\n}}',
    f'test {{\n {FORWARD} {{ expire 5s }}\n}}',
    f'test {{\n {FORWARD} {{ max_concurrent 9 }}\n}}',
    f'test {{\n hosts {{ 192.0.2.2 a.test }}\n {FORWARD}\n}}',
    f'test {{\n hosts {{ no_reverse }}\n {FORWARD}\n}}',
    f'test {{\n hosts {{ ttl 60 }}\n {FORWARD}\n}}',
    f'test {{\n rewrite stop {{ name exact a.test b.test }}\n {FORWARD}\n}}',
    f'test {{\n errors stdout\n reload 10s 2s\n cache 30 a b c\n {FORWARD}\n}}',
]
REFUSED = [
    (f'corp.test:53 {{ {FORWARD} }}', "line 1: the closing brace after 'forward' needs a line of its own; in YAML"),
    (f'test {{\n {FORWARD} }}', "line 2: the closing brace after 'forward'"),
    (f'test {{\n {HOSTS} }}', "line 4: '}' needs a new line"),
    (f'test {{\n {HOSTS} {FORWARD}\n}}', "line 4: 'forward' needs a new line"),
    (f'test {{\n {HOSTS} {{\n}}\n}}', "line 4: '{' needs a new line"),
    ('test {\n hosts\n {\n 192.0.2.2 a.test\n }\n}', "line 3: unexpected '{'"),
    (f'test {{ {{\n {FORWARD}\n}}\n}}', "line 1: unexpected '{'"),
    (f'test {{\n {FORWARD} {{\n policy random {{\n}}\n}}\n}}', "line 3: unexpected '{'"),
    (f'test {{\n {FORWARD} {{ force_tcp }}\n}}', "line 2: the closing brace after 'force_tcp'"),
    ('test {\n hosts { reload 5s }\n}', "the closing brace after 'reload'"),
    ('test {\n health { lameduck 5s }\n}', "the closing brace after 'lameduck'"),
    *(
        (f'test {{\n {plugin} {FORWARD}\n}}', f'line 2: {plugin} has too many arguments')
        for plugin in ('bufsize', 'debug', 'errors', 'health', 'loadbalance', 'loop', 'prometheus', 'ready', 'reload')
    ),
    ('test {\n rewrite name suffix a b {\n answer auto\n}\n}', 'either on its line or in braces'),
    (f'other , test {{\n {FORWARD}\n}}', "'' is no domain name"),
    (f'test {{\n {FORWARD}#no space\n}}', "'space' is no IP address"),
    (f'test, {{\n {FORWARD}\n}}', 'another zone must follow the comma'),
    ('test {\n import a *.override\n}', "'import' is not supported in this form"),
    (f'test {{\n log . "a\n {FORWARD}\n}}', 'line 2: a closing quotation mark is missing'),
    (f'test {{\n log . "a\nb"\n {FORWARD} }}', 'line 4: the closing brace'),
    (f'test {{\n {FORWARD} # }}', 'line 1: a closing brace is missing'),
]
MISREAD = [
    ('test {\n hosts {\n 192.0.2.2 a.test\n fallthrough }\n}', "line 4: the closing brace after 'fallthrough'"),
    (f'other,test {{\n {FORWARD}\n}}', "'other,test' is no domain name"),
]
"""CoreDNS starts with these. It takes the brace for a zone, and the comma for a part of a name."""


@pytest.mark.parametrize('text', READ)
def test_what_coredns_reads_has_the_same_meaning_here(text):
    assert [forward.servers for forward in parse({'a.server': text})['test'].forwards] == [('192.0.2.1#53',)]


@pytest.mark.parametrize('key', ['Corefile', 'corp.server'])
@pytest.mark.parametrize(('text', 'complaint'), [*REFUSED, *MISREAD])
def test_what_coredns_refuses_or_misreads_is_refused_with_its_place(key, text, complaint):
    with pytest.raises(CorefileError) as refusal:
        parse({key: text})
    assert str(refusal.value).startswith(f'{key}, line ')
    assert complaint in str(refusal.value)


@pytest.mark.parametrize(
    ('text', 'complaint'),
    [
        (f'hosts {{ 192.0.2.2 a.test }} {FORWARD}', "'forward' needs a new line"),
        (f'errors {FORWARD}', 'errors has too many arguments'),
        ('hosts\n{\n}', "unexpected '{'"),
    ],
)
def test_the_plugins_of_an_override_need_their_lines_too(text, complaint):
    with pytest.raises(CorefileError, match=complaint):
        parse({'a.override': text})


def test_a_backslash_escapes_only_a_quotation_mark():
    [line] = read('a', r'"\"a\" \. #" b"c ""')
    assert line.words == [r'"a" \. #', 'b"c', '']


def test_a_comment_of_a_hosts_file_ends_with_its_line():
    files = {'a.override': 'hosts /etc/coredns/db', 'db': '# "one {\n\n192.0.2.2 a.test#not these\n192.0.2.3 b.test'}
    assert [*parse(files)[''].hosts] == ['a.test', 'b.test']
