"""The releases of Kubernetes that are served, and what holds in each. Code asks for a gate, never for a version.

A strategy has the gates as `self.gates`, a rule as `field.gates`, a handler as `ctx.server.gates`, an admission plugin
as `Needs.gates`, and a controller as `c.gates`. The node agent reads `host.gates` at each use.

To add a release:

1. Add its version to `RELEASES` in `table.py`. That makes it the default. Update the range in README.md.
2. Run `schemas`, `published` and `upstream_defaults` of scripts/generators, as their docstrings say. Tests then name
   the new fields that need a line in kapi/schemas/descriptions.json. Record the source in kapi/schemas/__init__.py.
3. Compare upstream's versioned_feature_list.yaml with the previous one. Give each gate that opens its first release in
   `GATES`, and end `settable` for those that are locked. List those that are gone in `REMOVED`.
   List the new fields of closed gates in kapi/kinds/gates.py.
4. Give each change without a gate a constant in `ungated.py`, and a row in tests/golden/validation/changes.
   To find them:
   - Read the whole change log, also its bug fixes. Run ./scripts/twin if you have the server.
   - Diff the two tags group by group: pkg/apis/*/validation, pkg/apis/*/v*/defaults.go, pkg/api, pkg/registry and
     pkg/printers. Then diff apimachinery, apiserver and apiextensions-apiserver.
   - Diff the `+k8s:` tags in k8s.io/api. A new tag often changes an error's field or type, and from `+k8s:beta` on its
     words. New words go into kapi/registry/wording.py.
   - Read each new `Allow…` option: it says what an update of an older object may keep.
5. Implement what is new behind its name. A new kind gets `Kind.gate`, and a new column `PrinterColumn.gate`.
   Rules of default roles go into kapi/authz/roles with their gate, and CEL libraries into kcore/cel/releases.py.
6. Compare the admission plugins of pkg/kubeapiserver/options/plugins.go with tests/house/test_admission_plugins.py.
"""
