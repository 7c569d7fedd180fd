"""Cleans up unused token Secrets.

Irreversible: a Secret is deleted after a read of its ServiceAccount, and a list of the pods.
"""
