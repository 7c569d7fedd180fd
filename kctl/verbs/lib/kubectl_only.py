"""The verbs, subcommands and flags that kubectl has and `kctl` has not. They tell a lack from a typing mistake.

Source: the help of kubectl 1.34, and its hidden flag `--record`.
"""

from kclient.blocking.errors import UnsupportedUsage

VERBS = ('attach', 'autoscale', 'certificate', 'debug', 'kustomize', 'plugin')
SUBCOMMANDS = {
    'apply': 'edit-last-applied set-last-applied view-last-applied',
    'auth': 'reconcile',
    'cluster-info': 'dump',
}
GLOBAL_FLAGS = (
    '--kuberc --log-flush-frequency --match-server-version --password --profile --profile-output --username --vmodule'
)
_PRINTING = '--allow-missing-template-keys --show-managed-fields --template'
_EDITING = f'{_PRINTING} --kustomize --record -k'
FLAGS = {
    'annotate': f'{_EDITING} --resource-version',
    'api-resources': '--cached --categories --show-managed-fields',
    'api-versions': '',
    'apply': (
        f'{_EDITING} --all --cascade --force --grace-period --openapi-patch --overwrite --prune --prune-allowlist '
        '--subresource'
    ),
    'auth': _PRINTING,
    'cluster-info': '',
    'config': f'{_PRINTING} --auth-provider --auth-provider-arg --exec-provide-cluster-info',
    'cordon': '',
    'cp': '--retries',
    'create': f'{_EDITING} --append-hash --edit --raw --windows-line-endings',
    'delete': '--interactive --raw -i',
    'describe': '--chunk-size --kustomize -k',
    'diff': '--concurrency --prune --prune-allowlist',
    'drain': '',
    'edit': f'{_EDITING} --output-patch --windows-line-endings',
    'events': _PRINTING,
    'exec': '--filename --pod-running-timeout -f',
    'explain': '',
    'expose': f'{_EDITING} --external-ip --load-balancer-ip --session-affinity',
    'get': '--allow-missing-template-keys --kustomize --output-watch-events --server-print --template -k',
    'label': f'{_EDITING} --resource-version',
    'logs': '--all-pods --insecure-skip-tls-verify-backend --pod-running-timeout',
    'patch': _EDITING,
    'port-forward': '--pod-running-timeout',
    'proxy': '--keepalive',
    'replace': f'{_EDITING} --subresource',
    'rollout': f'{_PRINTING} --field-manager --kustomize --output -k -o',
    'run': f'{_EDITING} --cascade --filename --recursive -R -f',
    'scale': f'{_EDITING} --resource-version',
    'set': f'{_EDITING} --resolve --resource-version',
    'taint': _PRINTING,
    'top': '--field-selector --show-capacity --show-swap --sum --use-protocol-buffers',
    'uncordon': '',
    'version': '',
    'wait': f'{_PRINTING} --local',
}
"""The lacking flags of each verb that both programs have."""


def _verb(command_path: str) -> str:
    return ''.join(command_path.split()[1:2])


def shares(command_path: str) -> bool:
    """Whether kubectl has the command's verb too."""
    return _verb(command_path) in FLAGS


def refuse(command_path: str, words: list[str], flag: str = '') -> None:
    """Raise Lacking if kubectl has the subcommand that `words` begin with, or the flag, and `kctl` has not."""
    verb = _verb(command_path)
    if words and words[0] in SUBCOMMANDS.get(command_path.partition(' ')[2], '').split():
        raise UnsupportedUsage(f'`{verb} {words[0]}` is for kubectl')
    if verb in FLAGS and flag in f'{GLOBAL_FLAGS} {FLAGS[verb]}'.split():
        raise UnsupportedUsage(f'the flag {flag} is for kubectl')
