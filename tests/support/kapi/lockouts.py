"""Admission objects that refuse every write of a resource."""

API_VERSION = 'admissionregistration.k8s.io/v1'


def _rules(resource):
    return [{'operations': ['CREATE', 'UPDATE'], 'apiGroups': ['*'], 'apiVersions': ['*'], 'resources': [resource]}]


def _named_down(kind, **fields):
    return {'apiVersion': API_VERSION, 'kind': kind, 'metadata': {'name': 'down'}, **fields}


def dead_webhook(resource, client_config=None, kind='ValidatingWebhookConfiguration'):
    hook = {
        'name': 'down.example.com',
        'sideEffects': 'None',
        'admissionReviewVersions': ['v1'],
        'clientConfig': client_config or {'service': {'namespace': 'default', 'name': 'down'}},
        'rules': _rules(resource),
    }
    return _named_down(kind, webhooks=[hook])


def policy(resource, expression='false', **more):
    spec = {'matchConstraints': {'resourceRules': _rules(resource)}, 'validations': [{'expression': expression}]}
    binding = {'policyName': 'down', 'validationActions': ['Deny']}
    return [
        _named_down('ValidatingAdmissionPolicy', spec=spec | more),
        _named_down('ValidatingAdmissionPolicyBinding', spec=binding),
    ]
