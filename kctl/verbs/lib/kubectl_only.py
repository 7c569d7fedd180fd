"""The flags and subcommands that kubectl has and `kctl` has not. They tell a lack from a typing mistake.

Source: the help of kubectl 1.34.
"""

from __future__ import annotations

from kclient.blocking.errors import Lacking

_GLOBAL = (
    '--as-uid --cache-dir --certificate-authority --client-certificate --client-key --cluster --disable-compression '
    '--insecure-skip-tls-verify --kuberc --log-flush-frequency --match-server-version --password --profile '
    '--profile-output --request-timeout --server --tls-server-name --token --user --username --v --vmodule '
    '--warnings-as-errors -s -v'
)
_PRINTING = '--allow-missing-template-keys --show-managed-fields --template'
_EDITING = f'{_PRINTING} --field-manager --kustomize -k'
FLAGS = {
    '': '',
    'annotate': f'{_EDITING} --local --resource-version',
    'api-resources': '--cached --categories --show-managed-fields',
    'api-versions': '',
    'apply': (
        f'{_PRINTING} --all --cascade --force --grace-period --openapi-patch --overwrite --prune --prune-allowlist '
        '--subresource --timeout --wait'
    ),
    'cluster-info': '',
    'cordon': '',
    'create': f'{_PRINTING} --append-hash --edit --raw --windows-line-endings',
    'delete': '--interactive --raw -i',
    'describe': '--chunk-size --kustomize -k',
    'diff': (
        '--concurrency --field-manager --force-conflicts --kustomize --prune --prune-allowlist --recursive --selector '
        '--server-side --show-managed-fields -R -k -l'
    ),
    'exec': '--filename --pod-running-timeout -f',
    'expose': (
        f'{_EDITING} --external-ip --load-balancer-ip --override-type --overrides --save-config --session-affinity'
    ),
    'get': '--allow-missing-template-keys --kustomize --output-watch-events --server-print --template -k',
    'label': f'{_EDITING} --local --resource-version',
    'logs': '--all-pods --insecure-skip-tls-verify-backend --pod-running-timeout',
    'patch': f'{_EDITING} --local',
    'port-forward': '--pod-running-timeout',
    'rollout': f'{_EDITING} --output -o',
    'run': (
        f'{_EDITING} --annotations --cascade --expose --filename --force --grace-period --leave-stdin-open '
        '--override-type --overrides --pod-running-timeout --privileged --quiet --recursive --save-config --timeout '
        '--wait -R -f -q'
    ),
    'scale': f'{_PRINTING} --kustomize --resource-version --timeout -k',
    'top': '--field-selector --show-capacity --show-swap --sum --use-protocol-buffers',
    'uncordon': '',
    'version': '',
    'wait': f'{_PRINTING} --local',
}
"""The lacking flags of each verb that both programs have. The empty verb stands for the flags before a verb."""
SUBCOMMANDS = {
    'apply': 'edit-last-applied set-last-applied view-last-applied',
    'cluster-info': 'dump',
    'create': (
        'clusterrole clusterrolebinding cronjob cj ingress ing poddisruptionbudget pdb priorityclass pc quota '
        'resourcequota role rolebinding service svc token'
    ),
}


def refuse(command_path: str, words: list[str], flag: str = '') -> None:
    """Raise Lacking if kubectl has the subcommand that `words` begin with, or the flag, and `kctl` has not."""
    _program, _, rest = command_path.partition(' ')
    verb = rest.partition(' ')[0]
    if words and words[0] in SUBCOMMANDS.get(verb, '').split():
        raise Lacking(f'`{verb} {words[0]}` is for kubectl')
    if verb in FLAGS and flag in f'{_GLOBAL} {FLAGS[verb]}'.split():
        raise Lacking(f'the flag {flag} is for kubectl')
