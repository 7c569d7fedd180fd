"""Lets in-process API servers serve a cluster that Kubeling 0.8.0 has created."""

from dataclasses import replace

from kcore.features.choice import ReleaseChoice


def create_as_0_8_0(monkeypatch):
    """Each new cluster gets the record of its release without `is_exact`."""
    of = ReleaseChoice.of
    monkeypatch.setattr(ReleaseChoice, 'of', lambda requested: replace(of(requested), is_exact=False))
