"""Type checking of CEL: errors have cel-go's words, and correct expressions get none."""

import pytest

from kapi.admission.typechecking import TypeChecking
from kapi.kinds.apps import deployment
from kapi.server.schemas import Schemas
from kcore.features.gates import DEFAULT
from tests.support.kapi.admission.policies import policy

CHECKING = TypeChecking(lambda *_: deployment.KIND, Schemas().node, DEFAULT)

GOOD = [
    'object.spec.replicas > 1', "object.metadata.labels['a'] == 'b'",
    "has(object.metadata.labels) && 'a' in object.metadata.labels",
    "object.metadata.name.startsWith('x') || object.metadata.name.matches('^a')", 'object.spec.replicas > 1.5',
    "object.spec.template.spec.containers.all(c, c.image.contains(':') && c.ports.exists(p, p.containerPort > 1024))",
    "object.spec.template.spec.containers.filter(c, has(c.image)).map(c, c.image).size() == 2",
    "quantity(object.spec.template.spec.containers[0].resources.limits['cpu']).isLessThan(quantity('1'))",
    "request.userInfo.groups.exists(g, g == 'dev') && request.userInfo.extra['a'][0] == 'b'",
    "object.metadata.creationTimestamp > timestamp('2020-01-01T00:00:00Z') + duration('1h')",
    "oldObject == null || oldObject.spec.replicas <= object.spec.replicas", "params.anything.goes[3] + 1 == 2",
    "(object.spec.replicas > 1 ? 'many' : 'one') == 'one'", "object.metadata.annotations.exists(k, k.startsWith('x'))",
    "authorizer.group('').resource('pods').check('get').allowed()",
    "authorizer.requestResource.check('x').reason() == ''",
    "namespaceObject.metadata.labels.env == 'prod'", "sets.contains(['a', 'b'], ['a']) && [1, 2].sum() == 3",
    "'%s has %d'.format([object.metadata.name, object.spec.replicas]) != ''", "int(object.spec.replicas) % 2 == 0",
    "object.spec.strategy.rollingUpdate.maxSurge == 1 || object.spec.strategy.rollingUpdate.maxSurge == '10%'",
    "!(object.spec.paused) && -object.spec.replicas < 0 && size(object.spec.template.spec.containers) > 0",
    'variables.known == 1 && {"a": 1}.a == 1 && [1, 2][0] == 1 && type(object.spec.replicas) == int',
    "object.spec.template.spec.containers.all(c, c.name in ['a', 'b']) // a remark",
    "b'x' == b'y' && r'\\d' != \"\"\"a\"b\"\"\"",
]  # fmt: skip

BAD = [
    ('object.spec.replicass > 1', 12, "undefined field 'replicass'"),
    ("object.spec.replicas > '1'", 22, "found no matching overload for '_>_' applied to '(int, string)'"),
    ('object.spec.replicas == "1"', 22, "found no matching overload for '_==_' applied to '(int, string)'"),
    ("object.spec.replicas + 'a' == 'b'", 22, "found no matching overload for '_+_' applied to '(int, string)'"),
    ('object.spec.replicas && true', 12, "expected type 'bool' but found 'int'"),
    ('!object.metadata.name', 1, "found no matching overload for '!_' applied to '(string)'"),
    ('objct.spec.replicas > 1', 1, "undeclared reference to 'objct' (in container '')"),
    ('foo(object.spec.replicas)', 4, "undeclared reference to 'foo' (in container '')"),
    ('object.spec.replicas.foo', 21, "type 'int' does not support field selection"),
    ("object.spec.replicas.startsWith('x')", 32,
     "found no matching overload for 'startsWith' applied to 'int.(string)'"),
    ('size(object.spec.replicas) == 1', 5, "found no matching overload for 'size' applied to '(int)'"),
    ("object.spec.template.spec.containers.all(c, c.imag == 'x')", 46, "undefined field 'imag'"),
    ('object.spec.replicas.all(x, true)', 12,
     "expression of type 'int' cannot be range of a comprehension (must be list, map, or dynamic)"),
    ("object.spec.replicas in ['a']", 22, "found no matching overload for '@in' applied to '(int, list(string))'"),
    ("object.metadata.labels[1] == 'a'", 23,
     "found no matching overload for '_[_]' applied to '(map(string, string), int)'"),
    ("object.spec.replicas ? 'a' : 'b'", 22,
     "found no matching overload for '_?_:_' applied to '(int, string, string)'"),
    ('request.usrInfo', 8, "undefined field 'usrInfo'"), ('variables.unknown == 1', 10, "undefined field 'unknown'"),
    ('variables.known && true', 10, "expected type 'bool' but found 'int'"),
]  # fmt: skip


def mistakes(text: str) -> list[str]:
    variables = [{'name': 'known', 'expression': 'object.spec.replicas'}]
    status = CHECKING.status(policy(text, variables=variables, paramKind={'apiVersion': 'a.example/v1', 'kind': 'Any'}))
    return [
        w['warning'].removeprefix('apps/v1, Kind=Deployment: ').strip() for w in status.get('expressionWarnings', ())
    ]


@pytest.mark.parametrize('text', GOOD)
def test_a_well_typed_expression_has_no_errors(text: str) -> None:
    assert mistakes(text) == []


@pytest.mark.parametrize(('text', 'column', 'why'), BAD)
def test_a_type_error_is_reported_with_its_position(text: str, column: int, why: str) -> None:
    assert mistakes(text) == [f'ERROR: <input>:1:{column}: {why}\n | {text}\n | {"." * (column - 1)}^']
