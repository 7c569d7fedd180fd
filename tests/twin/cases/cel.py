"""CEL: which expressions rules and policies may have, and what they yield."""

from tests.twin.cases._definitions import INT, PRESERVE, RULES, STR, array, definition, fields, instance, ruled
from tests.twin.session import Session

_SHORT = {**STR, 'maxLength': 9}
_SELF = fields(
    s=_SHORT,
    long=STR,
    i=INT,
    l=array(INT, maxItems=9),
    o=fields(s=_SHORT),
    p=fields(s=_SHORT),
    a__b=INT,
    namespace=INT,
    m={'type': 'object', 'additionalProperties': _SHORT, 'maxProperties': 9},
    t={**STR, 'format': 'date-time'},
    x={'x-kubernetes-int-or-string': True},
    free={'type': 'object', PRESERVE: True},
    untyped={PRESERVE: True},
)
_VALUE = {'s': 'a,b', 'i': 2, 'l': [2, 1], 'o': {}, 'm': {'k': 'v'}, 't': '2020-02-03T04:05:06Z', 'x': '5%'}
_ACCEPTED_OR_NOT = r"""
self.l.sort() == [1, 2] ; self.l.distinct() == [] ; self.l.slice(0, 1) == [] ; self.l.reverse() == []
self.l.contains(1) ; lists.range(1) == [0] ; math.abs(1) == 1 ; base64.encode(b'a') == '' ; [[1]].flatten() == [1]
max(1, 2) == 2 ; isSemver('1.2.3') ; jsonpatch.escapeKey('a') == 'a' ; Object{a: 1} == null ; self.m.contains('k')
self.s.reverse() == '' ; [1, 'a'].size() == 2 ; [1, dyn(1)].size() == 2 ; {'a': 1, 'b': 'c'}.size() == 2
'%s%s'.format([1, 'a']) == '' ; [[], [1]] == [] ; self.s != null ; self.l != null ; self.o != null ; self.t != null
self.x != null ; self.o == self.p ; self.x ; 1 == 1.0 ; 1 < 1.5 ; self.a__b == 1 ; self.a__underscores__b == 1
self.namespace == 1 ; self.`i` == 1 ; self.free.a == 1 ; has(self.untyped) ; self.l.existsOne(n, true)
self.l.exists_one(n, true) ; self.l.existsOne(i, n, true) ; self.l.all(var, true) ; self.in == 1 ; size(self.l,) == 1
[1,] == [1] ; !-1 ; - -1 == 1 ; 1e999 > 1.0 ; b'\u00e9' == b'' ; 0x1F == 31 ; self.l.all(n, n) ; int('a') == 1
duration('a') > duration('0') ; duration(1) > duration('0') ; self.s.matches('(') ; self.s.find('(') == ''
'%d'.format(['a']) == '' ; '%s'.format([]) == '' ; ''.format([1]) == '' ; '%z'.format([1]) == ''
'%f'.format([1]) == '' ; quantity('1').sign() == 1 ; sign(quantity('1')) == 1 ; quantity('1') != quantity('2')
string(type(1)) == 'int' ; -duration('1s') < duration('0') ; cidr('::/0').family() == 6 ; self.l.join() == ''
[self.o].isSorted() ; self.l.sum() == 'a' ; self.?s.orValue('').matches('a') ; self.?s.orValue('') == 'a'
('a' + string(self.i)).size() > 1 ; self.m.k.contains('a') ; self.long.split(',').all(a, a.matches('a'))
self.l.map(n, string(n)).join() == '' ; self.l.first().hasValue()
"""
_RESULTS = r"""
self.s.split(',') == ['a', 'b'] ; self.l.max() == 2 ; self.l[2] == 0 ; self.m.nope == '' ; self.o.s == '' ; self.x > 1
self.i / 0 == 1 ; self.i * 9223372036854775807 > 0 ; self.t.getDayOfWeek('-05:00') == 0 ; self.x == '5%' ; self.x != 5
self.m.transformMap(k, v, k) == {'k': 'k'} ; self.l.all(n, 1 / (n - 2) == 0) ; self.s.indexOf('b', 9) == -1
'%e'.format([3.14]) == '3.140000e+00' ; '%.1f'.format([1234.5]) == '1234.5' ; '%s'.format([self.l]) == '[2, 1]'
quantity('1.0').isInteger() ; quantity('1500m').asInteger() == 1 ; isURL('a:b')
url('/a b').getEscapedPath() == '/a%20b' ; string(1000000.0) == '1e+06' ; int(self.s) == 0 ; self.s.substring(4) == ''
type(self.o) == map ; self.s.charAt(3) == ''
"""


def _each(text: str) -> list[str]:
    return [source for line in text.strip().split('\n') for source in line.split(' ; ')]


def rules_are_compiled(api: Session) -> None:
    for source in _each(_ACCEPTED_OR_NOT):
        api.note = source
        api.create(definition('Compiled', fields(spec=ruled(_SELF, source))), dryRun='All')


def rules_are_evaluated(api: Session) -> None:
    sources = _each(_RESULTS)
    api.define(definition('Result', fields(**{f'f{i}': ruled(_SELF, source) for i, source in enumerate(sources)})))
    for i, source in enumerate(sources):
        api.note = source
        api.create(instance('Result', **{f'f{i}': _VALUE}), dryRun='All')


def a_rule_sees_the_old_value(api: Session) -> None:
    rules = [
        {
            'rule': 'self >= oldSelf',
            'messageExpression': "'below %d'.format([oldSelf])",
            'reason': 'FieldValueForbidden',
        },
        {'rule': 'oldSelf.hasValue() || self > 0', 'optionalOldSelf': True},
    ]
    api.define(definition('Transition', fields(a={**INT, RULES: rules}, b={**INT, RULES: rules})))
    api.create(instance('Transition', a=0))
    stored = api.given(instance('Transition', a=2))
    for change in ({'a': 1}, {'a': 3}, {'a': None}, {'b': 0}, {'a': 'text'}):
        api.patch(stored, change, dryRun='All')
