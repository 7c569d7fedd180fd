"""The default roles and bindings as data; `kapi/authz/policy.py` reads them."""
