"""Credentials from a program that a kubeconfig names."""

import json
from pathlib import Path

from kclient.kubeconfig import load
from kcore.env import Env

VERSION = 'client.authentication.k8s.io/v1'


def test_a_plugin_is_found_beside_a_kubeconfig_in_the_working_directory(tmp_path, monkeypatch):
    answer = json.dumps({'kind': 'ExecCredential', 'apiVersion': VERSION, 'status': {'token': 't'}})
    (tmp_path / 'get-token').write_text(f"#!/bin/sh\necho '{answer}'\n")
    (tmp_path / 'get-token').chmod(0o700)
    kubeconfig = {
        'current-context': 'a',
        'contexts': [{'name': 'a', 'context': {'cluster': 'a', 'user': 'a'}}],
        'clusters': [{'name': 'a', 'cluster': {'server': 'https://127.0.0.1:1'}}],
        'users': [{'name': 'a', 'user': {'exec': {'apiVersion': VERSION, 'command': './get-token'}}}],
    }
    (tmp_path / 'config').write_text(json.dumps(kubeconfig))
    monkeypatch.chdir(tmp_path)
    assert load(Path('config'), Env.real()).token == 't'
