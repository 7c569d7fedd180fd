"""The version, the completion and the help that `kctl` prints."""

from kcore import KUBERNETES, __version__


def test_version_completion_and_help_print_what_they_should(kctl):
    assert kctl('--version').out == f'kubeling {__version__} (Kubernetes v{KUBERNETES})\n'
    assert '_KCTL_COMPLETE' in kctl('completion', 'bash').out
    assert kctl('help', 'cluster', 'up').out == kctl('cluster', 'up', '--help').out
