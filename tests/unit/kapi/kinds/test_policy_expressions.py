"""Which expressions a policy may have, when it is new and when it was stored."""

import pytest

from kapi.kinds.admissionregistration.validatingadmissionpolicy import KIND
from kcore.features.gates import gates_of
from kcore.meta.objects import Obj
from tests.support.kapi.kinds.valid import STORED

RULE = {'operations': ['*'], 'apiGroups': [''], 'apiVersions': ['v1'], 'resources': ['pods']}


def policy(*sources: str) -> Obj:
    spec = {'matchConstraints': {'resourceRules': [RULE]}, 'validations': [{'expression': text} for text in sources]}
    return {'metadata': {'name': 'p'}, 'spec': spec}


@pytest.mark.parametrize(('source', 'why'), [
    ('object.spec.hostNetwork', 'must evaluate to bool but got dyn'), ("isSemver('1.2.3')", 'undeclared reference'),
    ('object.a.sort() == []', 'undeclared reference'), ('params == null', 'undeclared reference'),
    ('request.name != null', 'no matching overload'), ("request.uid != ''", 'undefined field'),
])  # fmt: skip
def test_a_stored_expression_survives_an_update_that_moves_it_and_a_new_one_is_refused(source: str, why: str) -> None:
    strategy = KIND.under(gates_of('1.33')).strategy  # later releases have `isSemver` and `sort`
    assert list(strategy.validate(policy('true', source), policy(source))) == []
    [error] = strategy.validate(policy('true', source), policy('true'))
    assert error.field == 'spec.validations[1].expression'
    assert why in error.message


def test_a_stored_expression_of_a_known_type_is_refused_where_another_is_wanted() -> None:
    old = policy('true')
    old['spec']['validations'][0]['messageExpression'] = "'text'"
    [error] = KIND.strategy.validate(policy("'text'"), old)
    assert error.message.endswith('must evaluate to bool but got string')


@pytest.mark.parametrize('source', ['', ' '])
def test_a_mutation_without_an_expression_has_one_error(source: str) -> None:
    spec = {
        'matchConstraints': {'resourceRules': [RULE | {'operations': ['CREATE']}]},
        'reinvocationPolicy': 'Never',
        'mutations': [{'patchType': 'JSONPatch', 'jsonPatch': {'expression': source}}],
    }
    errors = STORED['mutatingadmissionpolicies'].strategy.validate({'metadata': {'name': 'p'}, 'spec': spec}, None)
    assert [(error.field, error.message) for error in errors] == [
        ('spec.mutations[0].jsonPatch.expression', 'Required value: expression is not specified')
    ]
