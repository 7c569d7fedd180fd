"""The settings of an API server that audits every request."""

from pathlib import Path

POLICY = '{apiVersion: audit.k8s.io/v1, kind: Policy, omitStages: [RequestReceived], rules: [{level: Metadata}]}'


def audited(log: Path) -> dict[str, Path]:
    """Write a policy beside the log, and return the settings that name both."""
    policy = log.with_name('audit-policy.yaml')
    policy.write_text(POLICY)
    return {'audit_log_path': log, 'audit_policy_file': policy}
