"""Authorization: what a user may do. Each authorizer has its own file.

The order is `system:masters`, the Node authorizer, the components' built-in rights, RBAC, the rights of all users, and
the access webhook if there is one. The first decision wins. Without a decision the request gets 403.
"""
