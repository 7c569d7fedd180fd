"""Policies with optional fields, lazy variables and a cost limit, through the server."""

GROUP = '/apis/admissionregistration.k8s.io/v1'
MAPS = '/api/v1/namespaces/default/configmaps'
RULES = [{'operations': ['CREATE'], 'apiGroups': [''], 'apiVersions': ['v1'], 'resources': ['configmaps']}]


async def test_variables_are_evaluated_only_when_used_and_within_the_cost_limit(api):
    variables = {'size': 'quantity(object.data.size)', 'huge': "['a']" + '.map(s, s + s)' * 30}
    rules = (
        "!object.?data.size.hasValue() || variables.size == quantity('1k')",
        "object.metadata.name != 'huge' || variables.huge != []",
    )
    spec = {
        'matchConstraints': {'resourceRules': RULES},
        'variables': [{'name': name, 'expression': text} for name, text in variables.items()],
        'validations': [{'expression': text} for text in rules],
    }
    binding = {'policyName': 'p', 'validationActions': ['Deny']}
    for plural, body in (('policies', spec), ('policybindings', binding)):
        made = await api.post(f'{GROUP}/validatingadmission{plural}', {'metadata': {'name': 'p'}, 'spec': body})
        assert made.status == 201, made.text
    assert (await api.post(MAPS, {'metadata': {'name': 'none'}})).status == 201
    assert (await api.post(MAPS, {'metadata': {'name': 'same'}, 'data': {'size': '1000'}})).status == 201
    assert 'failed expression' in (await api.post(MAPS, {'metadata': {'name': 'b'}, 'data': {'size': '1'}})).text
    assert 'cost limit exceeded (1000000)' in (await api.post(MAPS, {'metadata': {'name': 'huge'}})).text
