"""Objects whose CEL calls `contains` on a list. Kubernetes accepts them, and fails on the call."""

from tests.support.kapi.admission.webhooks import GROUP, RULE

CONTAINS = 'object.metadata.finalizers.contains("a.io/bad")'
CREATES = RULE | {'operations': ['CREATE']}
EVERYTHING = {'operations': ['*'], 'apiGroups': ['*'], 'apiVersions': ['*'], 'resources': ['*/*']}


def validation(expression):
    return {'validations': [{'expression': expression}]}


def condition(expression):
    return {'matchConditions': [{'name': 'c', 'expression': expression}]}


def mutation(expression):
    operations = f'[JSONPatch{{op: "add", path: "/data", value: {{"a": string({expression})}}}}]'
    return {'mutations': [{'patchType': 'JSONPatch', 'jsonPatch': {'expression': operations}}]}


def policy(spec, rule=CREATES, name='p'):
    phase = 'Mutating' if 'mutations' in spec else 'Validating'
    more = {'reinvocationPolicy': 'Never'} if 'mutations' in spec else {}
    return {
        'apiVersion': GROUP.removeprefix('/apis/'),
        'kind': f'{phase}AdmissionPolicy',
        'metadata': {'name': name},
        'spec': {'matchConstraints': {'resourceRules': [rule]}, **spec, **more},
    }


async def enforce(api, body, action='Deny'):
    """Create a policy and its binding, and return the policy's path."""
    stem = f'{GROUP}/{body["kind"].lower().removesuffix("y")}'
    actions = {} if 'mutations' in body['spec'] else {'validationActions': [action]}
    binding = {'metadata': {'name': 'b'}, 'spec': {'policyName': 'p', **actions}}
    for path, obj in ((f'{stem}ies', body), (f'{stem}ybindings', binding)):
        made = await api.post(path, obj)
        assert made.status == 201, made.text
    return f'{stem}ies/p'
