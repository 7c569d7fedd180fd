"""Authorization: what a user may do. Each authorizer has its own file, and `build.py` puts them in order.

`system:masters` comes first. By default the Node authorizer and RBAC follow. The first decision wins. Without a
decision the request gets 403, or 500 if an authorizer failed.
"""
