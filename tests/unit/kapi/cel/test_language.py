"""The language and each library of Kubernetes 1.33: every expression passes the checker, and holds."""

from contextlib import suppress
from itertools import product
from random import Random

import pytest

from kcore.cel.compiler import check
from kcore.cel.engine import Budget, OverBudget
from kcore.cel.lexer import CompileError
from kcore.cel.library import FUNCTIONS
from kcore.cel.prices import PRICES
from kcore.cel.releases import STORED, for_new_expressions, libraries_of_release
from kcore.cel.types import DYN
from kcore.cel.values import EvalError, type_name
from kcore.features.gates import DEFAULT, gates_of

NEW = for_new_expressions(gates_of('1.33'))
NAMES = {'o': {'a': {'b': 1}, 'list': [3, 4]}}
TRUE = r"""
'éé'.size() == 2 && size('😀') == 1 && size(b'é') == 2 && 'éx'.indexOf('x') == 1 && 'éx'.charAt(1) == 'x'
'ÉA'.lowerAscii() == 'Éa' && 'éa'.upperAscii() == 'éA' && ' a\n'.trim() == 'a' && 'abc'.substring(1, 2) == 'b'
'a,b,c'.split(',', 2) == ['a', 'b,c'] && 'ab'.split('') == ['a', 'b'] && ['a', 'b'].join('-') == 'a-b'
'aaa'.replace('a', 'b', 2) == 'bba' && 'aba'.lastIndexOf('a', 1) == 0 && strings.quote('a"') == r'"a\""'
!'٣'.matches(r'\d') && 'WARN'.matches('^(?i)warn$') && 'a1b22'.findAll('[0-9]+') == ['1', '22'] && 'a'.find('b') == ''
-7 / 2 == -3 && -7 % 2 == -1 && 1 < 1.5 && dyn(1) == 1.0 && dyn(1) != true && [dyn(0)] != [false] && 1u + 1u == 2u
(o.nope || true) && !(o.nope && false) && [0, 1].exists(n, 1 / n == 1) && (true ? 1 : o.nope) == 1
type(1) == int && type(1u) != int && type(duration('1s')) == google.protobuf.Duration && type(ip('::1')) == net.IP
o.?a.b.value() == 1 && o.?nope.b.orValue(2) == 2 && !o.list[?2].hasValue() && !has(o.?nope.b) && has(o.a.b)
[?o.?nope, ?o.a.?b] == [1] && {?'k': o.?nope} == {} && o.?nope.or(optional.of(1)).orValue(o.nope) == 1
o.?a.optMap(a, a.b + 1).value() == 2 && o.?a.optFlatMap(a, a.?c) == optional.none()
optional.unwrap([optional.ofNonZeroValue(0), o.list.first()]) == [3] && [o.list.last()].unwrapOpt() == [4]
o.list.all(i, n, n == i + 3) && o.a.exists(k, v, k == 'b' && v == 1) && o.list.existsOne(i, n, i == 0)
o.list.transformList(i, n, i > 0, n * 2) == [8] && o.a.transformMap(k, v, v + 1) == {'b': 2}
o.a.transformMapEntry(k, v, {v: k}) == {1: 'b'} && o.list.map(o, o > 3, o) == [4] && o.a.filter(k, true) == ['b']
Object{a: Object.a{b: [1], ?c: o.?nope}} == {'a': {'b': [1]}} && jsonpatch.escapeKey('a/~') == 'a~1~0'
o.list.isSorted() && o.list.sum() == 7 && o.list.min() == 3 && o.list.max() == 4 && [1, 1].lastIndexOf(1) == 1
sets.contains([1, 2], [2]) && sets.equivalent([[1], [1]], [[1]]) && !sets.intersects([1], [2])
duration('1ns') > duration('0') && string(timestamp(0) + duration('1ns')) == '1970-01-01T00:00:00.000000001Z'
quantity('1k') == quantity('1000') && quantity('1Ki') in [quantity('1024')] && sign(quantity('-1m')) == -1
quantity('1').add(quantity('500m')).sub(1).asApproximateFloat() == 0.5 && !quantity('99E').isInteger()
quantity('2').compareTo(quantity('3')) == -1 && quantity('1k').asInteger() == 1000 && !isQuantity('1K')
quantity('1.5k').isInteger() && !quantity('1000m').isInteger() && !quantity('1.5Gi').add(1).isInteger()
'%.1f %e'.format([1234.5, 0.02]) == '1,234.5 2.000000\u00d710⁻⁰²' && '%f'.format([1.0 / 0.0]) == '∞'
semver('1.0.0-a.2').isLessThan(semver('1.0.0-a.10')) && semver('1.0.0').isGreaterThan(semver('1.0.0-z'))
semver('v01.2', true) == semver('1.2.0+b') && !isSemver('1.2') && semver('1.2.3').major() == 1
semver('1.2.3').minor() == 2 && semver('1.2.3').patch() == 3 && !isSemver('1.0.0-01')
ip.isCanonical('2001:db8::a') && !ip.isCanonical('2001:DB8::A') && !isIP('::ffff:1.2.3.4') && !isIP('fe80::1%a')
ip('10.0.0.1').isGlobalUnicast() && ip('ff02::1').isLinkLocalMulticast() && ip('fe80::1').isLinkLocalUnicast()
ip('::').isUnspecified() && ip('::1').isLoopback() && ip('::1').family() == 6 && string(ip('0::1')) == '::1'
string(cidr('10.1.2.3/8').masked()) == '10.0.0.0/8' && cidr('10.1.2.3/8').ip() == ip('10.1.2.3')
cidr('10.0.0.0/8').containsCIDR('10.1.0.0/16') && !cidr('::/0').containsIP('10.0.0.1') && !isCIDR('1.0.0.0/255.0.0.0')
cidr('::/7').prefixLength() == 7 && !isURL('a/b') && !isURL('https://a:b/') && url('HTTP://a').getScheme() == 'http'
[url('https://u@[::1]:80/')].all(u, u.getHost() == '[::1]:80' && u.getHostname() == '::1' && u.getPort() == '80')
url('/a b').getEscapedPath() == '/a%20b' && url('/?a=1&a=2&b').getQuery() == {'a': ['1', '2'], 'b': ['']}
format.dns1123Label().validate('a-').hasValue() && !format.dns1123LabelPrefix().validate('a-').hasValue()
format.named('uuid').value().validate('x').value() == ['does not match the UUID format']
!format.named('nope').hasValue() && format.named('qualifiedName') == optional.of(format.qualifiedName())
[1].flatten() == [1] && quantity('-1').sign() == -1 && max([1, 2]) == 2
[[2], [1, 2]].flatten().distinct().sort().reverse().slice(0, 1) == [2] && 1 in lists.range(2)
""".strip().splitlines()


@pytest.mark.parametrize('source', TRUE)
def test_an_expression_type_checks_and_evaluates_to_true(source):
    assert check(source, {'o': DYN}, STORED).type.name == 'bool'
    assert Budget(DEFAULT).evaluate(source, NAMES) is True


@pytest.mark.parametrize(('source', 'why'), [
    ('9223372036854775807 + 1', 'integer overflow'), ('0u - 1u', 'unsigned integer overflow'),
    ('1 / 0', 'division by zero'), ('o.list[-1]', 'index out of bounds: -1'), ('o.nope || false', 'no such key: nope'),
    ('o.a.b + 1.0', 'no such overload'), ('o.?nope.value()', 'dereference'), ('[].min()', 'min called on empty list'),
    ('duration(o.a.b)', 'type conversion error'), ("timestamp('2027-01-09T24:00:00Z')", 'type conversion error'),
    ("int('1_0')", 'type conversion error'), ("duration('2000000h') + duration('2000000h')", 'overflow'),
])  # fmt: skip
def test_an_expression_fails_at_run_time_with_the_expected_error(source, why):
    with pytest.raises(EvalError, match=why):
        Budget(DEFAULT).evaluate(source, NAMES)


@pytest.mark.parametrize(('source', 'why'), [
    ('', 'Syntax error'), ("'a", 'Syntax error'), (r"'\d'", 'invalid text literal'), ('9' * 20, 'invalid int literal'),
    ('has(o)', 'invalid argument to has'), ('[1].all(1, true)', 'simple name'), ('Pod{}', 'undeclared reference'),
    ("'a'.matches('(')", 'invalid matches argument'), ("duration('1d')", 'invalid duration argument'),
    ("quantity('1') < quantity('2')", 'no matching overload'), ('(' * 999, 'recursion limit exceeded: 250'),
    ("'a' != null", 'no matching overload'), ('[1].join()', 'no matching overload'),
    ('[1]' + '.map(x, {x: x})' * 30, 'more than 1000 parts'), ('o' + '.a' * 4000, 'recursion limit'),
])  # fmt: skip
def test_an_invalid_expression_fails_to_compile_with_the_expected_error(source, why):
    with pytest.raises(CompileError, match=why):
        check(source, {'o': DYN}, NEW)


@pytest.mark.parametrize(('source', 'why'), [
    ('[2, 1].sort()', "undeclared reference to 'sort'"), ('math.abs(1)', "undeclared reference to 'math'"),
    ('[1].contains(1)', 'no matching overload'), ("isSemver('1.2.3')", 'undeclared reference'),
    ("[1, 'a']", "expected type 'int' but found 'string'"), ("{'a': 1, 'b': o}", "found 'dyn'"),
    ('o.`a`', 'unsupported'),
    ('[1].existsOne(n, true)', 'undeclared reference'), ('[1].all(var, true)', 'reserved identifier'),
    ("'%d'.format(['a'])", 'decimal clause'), ("''.format([1])", 'too many arguments'), ('Object{}', 'undeclared'),
    ("jsonpatch.escapeKey('a')", 'undeclared reference'), ("quantity('1').sign()", 'no matching overload'),
])  # fmt: skip
def test_only_a_stored_expression_may_use_features_that_upstream_lacks(source, why):
    check(source, {'o': DYN}, STORED)
    with pytest.raises(CompileError, match=why):
        check(source, {'o': DYN}, NEW)


@pytest.mark.parametrize(
    ('source', 'refusing', 'accepting'),
    [
        ("isSemver('1.2.3')", '1.33', '1.34'),
        ('[2, 1].sort()', '1.34', '1.35'),
        ('[1].sortBy(n, -n)', '1.34', '1.35'),
    ],
)
def test_a_library_is_accepted_one_release_after_its_introduction(source, refusing, accepting):
    check(source, {}, for_new_expressions(gates_of(accepting)))
    check(source, {}, libraries_of_release(gates_of(refusing)))
    with pytest.raises(CompileError, match='undeclared reference'):
        check(source, {}, for_new_expressions(gates_of(refusing)))


@pytest.mark.parametrize('source', [
    '[3, 1, 2].sort().reverse().slice(0, 2) == [3, 2]', '[[1], [2, 1]].flatten().distinct() == [1, 2]',
    "['bb', 'a', 'ccc'].sortBy(s, -size(s))[0].startsWith('c')", '[[[1]], [[2]]].flatten(2) == [1, 2]',
    'lists.range(3).includes(2) && !lists.range(3).includes(3)', "'a'.includes('a') && !'ab'.includes('a')",
])  # fmt: skip
def test_list_extensions_are_typed_and_evaluated(source):
    assert check(source, {}, libraries_of_release(gates_of('1.37'))).type.name == 'bool'
    assert Budget(DEFAULT).evaluate(source, {}) is True


def test_only_lists_with_ordered_keys_are_sorted():
    for source in ('[[1]].sort()', '[1].sortBy(n, [n])', "{'a': 1}.sortBy(k, k)"):
        with pytest.raises(CompileError, match='no matching overload'):
            check(source, {}, for_new_expressions(gates_of('1.37')))
    with pytest.raises(EvalError):
        Budget(DEFAULT).evaluate("dyn({'a': 1}).sortBy(k, k)", {})


@pytest.mark.parametrize(('source', 'found'), [
    ("'a'.split('')[0]", 'string'), ('[[], [1]]', 'list(list(int))'), ('[1].map(n, {n: o})', 'list(map(int, dyn))'),
    ('[1.0].max()', 'double'), ('o + o', 'dyn'), ('o + 1', 'int'),
    ("{'a': 1}.?a.optMap(n, [n])", 'optional_type(list(int))'),
])  # fmt: skip
def test_the_types_of_elements_are_inferred(source, found):
    assert str(check(source, {'o': DYN}, NEW).type) == found


def test_a_type_that_doubles_through_its_variables_is_refused():
    doubled = ' && '.join(f'v{i} == {{v{i + 1}: v{i + 1}}}' for i in range(22))
    source = ''.join(f'[].all(v{i}, ' for i in range(23)) + f'{doubled} && v0 == v0' + ')' * 23
    with pytest.raises(CompileError, match='more than 1000 parts'):
        check(source, {}, NEW)


def test_random_text_compiles_or_is_refused():
    words = "o 1 'a' null [] {} [ ] ( ) , . ? : + == && ! .? .map(x, .optMap(x, x .format( .a int( has( .sum()".split()  # noqa: SIM905
    rng = Random(0)
    accepted = 0
    for _ in range(3_000):
        with suppress(CompileError):
            accepted += bool(check(' '.join(rng.choices(words, k=rng.randint(1, 5))), {'o': DYN}, NEW))
    assert accepted > 100


@pytest.mark.parametrize(
    'source',
    [
        "['a']" + '.map(s, s + s)' * 40,
        "['aa']" + ".map(s, s.replace('a', s))" * 9,
        'lists.range(99999999999)',
        '[lists.range(999)].all(l, l.all(a, l.all(b, true))) || true',
    ],
)
def test_an_expensive_expression_is_stopped(source):
    with pytest.raises(OverBudget, match=r'actual cost limit exceeded \(1000000\)'):
        Budget(DEFAULT).evaluate(source, {})


def test_no_cel_function_leaks_a_python_exception():
    samples = Budget(DEFAULT).evaluate(
        """[0, -1, 9223372036854775807, 1u, 1e308, 0.0 / 0.0, true, null, '', '%s%f(', '25:00', b'\\xff', [],
        [1e308, 1e308], {'a': 1}, duration('1s'), timestamp('9999-12-31T23:59:59Z'), optional.none(), quantity('9E'),
        ip('::1'), cidr('1.0.0.0/8'), format.uri(), format.datetime(), format.byte(), 'é', [[1], 'a']]""",
        {},
    )
    calls = 0
    for name, overloads in FUNCTIONS.items():
        for overload in overloads if name != 'lists.range' else ():
            for given in (given for count in (1, 2) for given in product(samples, repeat=count)):
                if overload.accepts([type_name(type(value)) for value in given]):
                    with suppress(EvalError):
                        PRICES.get(name, lambda *_: 1)(*given)
                        overload.call(*given)
                        calls += 1
    assert calls > 1_000


def test_the_literals_of_an_expression_are_checked_only_once_its_types_are_right():
    with pytest.raises(CompileError, match='undeclared reference') as refusal:
        check("[1, 'a'] == absent", {}, NEW)
    assert 'expected type' not in str(refusal.value)
