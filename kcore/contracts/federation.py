"""The kinds and marks of a federation. See docs/operate/federation.md."""

from kcore.meta.gvk import Resource

GROUP = 'federation.kubeling.dev'
VERSION = 'v1alpha1'
NAMESPACE = 'kubeling-federation'
"""The namespace that makes a cluster a federation hub. It holds a Secret for each member."""
ACCOUNT = 'kubeling-federation'
"""The hub's ServiceAccount in a member's kube-system, and its ClusterRoleBinding."""
TOKEN_REQUEST = {
    'apiVersion': 'authentication.k8s.io/v1',
    'kind': 'TokenRequest',
    'metadata': {'name': ACCOUNT, 'namespace': 'kube-system'},
    'spec': {'expirationSeconds': 90 * 86_400},
}

HUB_LABEL = f'{GROUP}/hub'
"""The label on all that a hub creates in a member. Its value is the uid of the hub's kube-system."""
POLICY_ANNOTATION = f'{GROUP}/policy'
"""The annotation that names the policy that last selected a template."""
KEEP_ANNOTATION = f'{GROUP}/keep'
"""With this annotation a copy outlives its template, and a MemberCluster's copies stay when it leaves."""
RELEASED_ANNOTATION = f'{GROUP}/released'
"""Marks a leaving MemberCluster whose copies are gone, so that the hub may have given up its rights there."""
FINALIZER = f'{GROUP}/copies'

MEMBERS = Resource(GROUP, VERSION, 'memberclusters', 'MemberCluster', namespaced=False)
BINDINGS = Resource(GROUP, VERSION, 'resourcebindings', 'ResourceBinding')
POLICIES = Resource(GROUP, VERSION, 'propagationpolicies', 'PropagationPolicy')
CLUSTER_POLICIES = Resource(GROUP, VERSION, 'clusterpropagationpolicies', 'ClusterPropagationPolicy', namespaced=False)
OVERRIDES = Resource(GROUP, VERSION, 'overridepolicies', 'OverridePolicy')
CLUSTER_OVERRIDES = Resource(GROUP, VERSION, 'clusteroverridepolicies', 'ClusterOverridePolicy', namespaced=False)
MCS_VERSIONS = 'v1alpha1', 'v1beta1'
"""The API versions of exports and imports, which are alike in both.
The hub uses the first, which every member serves."""
EXPORTS = Resource('multicluster.x-k8s.io', 'v1alpha1', 'serviceexports', 'ServiceExport', optional=True)
IMPORTS = Resource('multicluster.x-k8s.io', 'v1alpha1', 'serviceimports', 'ServiceImport', optional=True)
GRANTS = Resource('rbac.authorization.k8s.io', 'v1', 'clusterrolebindings', 'ClusterRoleBinding', namespaced=False)
