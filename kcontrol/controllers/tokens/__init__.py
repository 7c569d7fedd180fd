"""Token Secrets of ServiceAccounts: filled on request, gone with their account.

Irreversible: a token's Secret is deleted after a read of its ServiceAccount.
"""
