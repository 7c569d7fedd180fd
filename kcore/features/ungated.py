"""The changes that upstream made without a feature gate. `Gates.is_enabled` takes them as it takes a gate's name.

The value of each constant is its sentence in the manual. The module imports nothing of ours, so a process of an earlier
release can load it.
"""

RELEASES_OF: dict[str, tuple[int | None, int | None]] = {}
"""For each change: the first release that has it, and the first that has it no more. None: there is none yet."""


def _change(sentence: str, opens: int | None, *, closes: int | None = None) -> str:
    RELEASES_OF[sentence] = opens, closes
    return sentence


# Objects and their encoding.
EMPTY_TIMESTAMP_OMITTED = _change('empty creationTimestamp is omitted', 34)
OPENAPI_SHARD_SELECTOR = _change('OpenAPI has the parameter shardSelector', 36)
OPENAPI_OWN_GROUP_ONLY = _change('OpenAPI names only its own group for shared kinds', 36)
METRICS_API_V1 = _change('metrics.k8s.io has v1', 37)
SERVICE_PROXY_READS_SLICES = _change('the proxy of a Service reads EndpointSlices', 37)

# Default objects.
NO_ENDPOINTS_FLOW_SCHEMAS = _change('leader election by Endpoints has no flow schemas', 34)
MONITORING_READS_NODE_METRICS = _change('monitoring may read the metrics of nodes', 34)
NODE_ROLE_COVERS_ACCOUNTS = _change('the role of nodes covers service accounts', 34)
ROLES_COVER_EVENTS_GROUP = _change('default roles cover events.k8s.io', 35)
ELECTION_BY_LEASES_ONLY = _change('leaders are elected by leases alone', 35)
STATEFULSET_ROLE_EVENTS_LAST = _change('the role of StatefulSets ends with events', 35)
CLAIM_PROTECTION_WRITES_STATUS = _change('the protection of claims may write their status', 36)
VOLUME_ROLES_WITHOUT_SERVICES = _change('volume controllers read no Services', 36)
NODE_CONTROLLER_READS_LEASES = _change('the node controller may read leases', 37)

# Validation, defaults and warnings.
CRONJOB_CONDITION_DEFAULTS = _change('a CronJob defaults the status of pod conditions', 34)
RESIZE_LOWERS_MEMORY_LIMIT = _change('a resize may lower a memory limit', 34)
MISSING_OBJECT_UID_IGNORED = _change('an update of a missing object ignores its uid', 34)
APPARMOR_FIELDS_ONLY = _change('AppArmor fields are not copied to annotations', 34)
AUTOSCALER_TARGET_NEEDS_GROUP = _change('autoscalers must name the group of their target', 34)
CONTAINER_RESTART_POLICIES = _change('containers have restart policies', 34)
SHORTER_ERRORS = _change('errors are shorter', 34)
JOBS_SHOW_SUCCESS_CRITERIA = _change('Jobs show SuccessCriteriaMet', 34)
UPDATES_TAKE_ANY_GENERATE_NAME = _change('more updates take any generateName', 34)
NO_DEVICES_WITH_OWN_USERS = _change('pods with their own users have no block devices', 34)
HEADLESS_SERVICE_WARNINGS = _change('settings that a headless Service ignores get a warning', 34)
STATEFULSET_TEMPLATE_VALIDATED = _change('templates of StatefulSets are validated', 34)
JSON_PATCH_NEEDS_OBJECT = _change('a JSON patch cannot replace the object by a scalar', 35)
POD_SHOWS_FAILURE_REASON = _change('a pod shows the reason of a failed container', 35)
RESIZE_REFUSAL_NAMES_GATE = _change('a refused resize names its gate', 35)
DEVICE_CLASS_ANY_GENERATE_NAME = _change('DeviceClasses take any generateName', 35)
NO_REPEATED_ERRORS = _change('errors are not repeated', 35)
TOLERATION_ERRORS_LIST_LT_GT = _change('errors of tolerations list Lt and Gt', 35)
ERRORS_SAY_KEYS_AND_BYTES = _change('errors speak of label keys and bytes', 35)
PREFER_CLOSE_WARNING = _change('PreferClose gets a warning', 35)
QUOTA_REQUESTS_WARNING = _change('quotas with requests above limits get a warning', 35)
EVICTION_NAMES_CONDITION = _change('refused evictions name the condition of the budget', 35)
RC_ANY_GENERATE_NAME = _change('ReplicationControllers take any generateName', 35)
NO_SECRETS_COLUMN = _change('ServiceAccounts show no count of secrets', 35)
# With the next one, errors took the types and fields that upstream's generated validation reports.
DECLARATIVE_ERRORS = _change('errors match declarative validation', 36)
EXTERNAL_IPS_WARNING = _change('externalIPs get a warning', 36)
DEFAULT_AND_ARCH_COLUMNS = _change('IngressClasses show the default, and Nodes their architecture', 36)
RESIZE_SPARES_INIT_CONTAINERS = _change('init containers are never restarted for a resize', 36)
REINVOCATION_POLICY_REQUIRED = _change('mutating policies must state their reinvocation', 36)
BINDING_NODE_NAME_CHECKED = _change('a binding needs a valid node name', 37)
CONTAINER_UID_OF_32_BITS = _change('a container may report any uid of 32 bits', 37)
PATCH_PARSED_FIRST = _change('a patch is parsed before its object is read', 37)
STATUS_KEEPS_CLAIM_STATUSES = _change('a status write keeps the claim statuses of a pod', 37)
EVICTION_ALWAYS_HAS_CAUSE = _change('all refused evictions have a cause', 37)
HEALTH_OF_EXTENDED_CLAIMS = _change('device health may name the claim of an extended resource', 37)
TEMPLATE_IMAGE_VOLUME_REFERENCE = _change('image volumes of templates need a reference', 37)
ONE_DEFAULT_STORAGE_CLASS = _change('lists mark only the effective default StorageClass', 37)
MORE_DECLARATIVE_ERRORS = _change('more errors match declarative validation', 37)
UPDATES_KEEP_SYS_ADMIN = _change('updates may keep CAP_SYS_ADMIN without escalation', 37)

# Authentication, authorization and admission.
APPROVAL_ERROR_AT_LIST = _change('a contradictory approval is reported at its list', 34)
AUTHORIZER_CACHE_OPTIONAL = _change('authorization webhooks can disable their cache', 34)
MIRROR_PODS_REFER_TO_NOTHING = _change('mirror pods may refer to no object of any kind', 34)
DECLARED_FEATURES_PLUGIN = _change('admission has a plugin for declared features', 35)
SHARED_CA_NEEDS_PROXY_NAMES = _change('a shared authority needs the names of front proxies', 35)
IMPERSONATION_NEEDS_USER = _change('impersonation without a user is a bad request', 35)
POD_GROUP_PLUGINS = _change('admission has plugins for pod groups', 36)
RESIZE_MUST_FIT_NODE = _change('admission refuses a resize beyond the node', 36)
AUDIT_GROUP_WILDCARD = _change('audit rules may name all groups', 36)
AUTHENTICATION_CONFIG_V1 = _change('AuthenticationConfiguration has v1', 34)
MANIFEST_NAME_WARNING = _change('names of admission manifests get a warning', 36)
AUDIT_LISTS_ALL_FAILURES = _change('the audit log lists all failed validations', 37)
UNDECODABLE_PATCH_FAILS_CALL = _change('an undecodable patch is a failed call', 34)

# Custom resources and CEL.
CEL_LIST_EXTENSIONS = _change('CEL has list extensions', 34)
CEL_COMPARES_NULLS = _change('CEL compares objects that have nulls', 34)
CEL_EMPTY_STRING_FROM_END = _change('CEL searches an empty string from its end', 34)
TERMINATING_CRD_FORBIDS_CREATES = _change('creates under a terminating CRD are forbidden', 34)
NULL_WITHOUT_QUOTES = _change('errors of custom resources print null without quotes', 34)
EXACT_LISTS_SKIP_CONVERSION = _change('exact lists need no conversion webhook', 34)
NEW_CEL_SEMVER = _change('new CEL expressions may use semver', 34)
UNKNOWN_FORMAT_WARNING = _change('unknown formats in CRDs get a warning', 34)
CRD_NAME_FORMATS = _change('CRDs have formats for names', 35)
CEL_ERRORS_SHOW_VALUE = _change('errors of CEL rules show the value', 35)
NEW_CEL_LIST_EXTENSIONS = _change('new CEL expressions may use list extensions', 35)
MAC_WITHOUT_SEPARATORS = _change('MAC addresses need no separators', 36)
NUMBERS_MUST_FIT_FORMAT = _change('numbers of custom resources must fit their format', 36)
CUSTOM_STATUS_OWNS_NO_METADATA = _change('status writes own no metadata of custom resources', 36)
MANAGERS_OUTLAST_CONVERSION = _change('managed fields outlast a failed conversion', 36)
CEL_INCLUDES = _change('CEL has includes()', 37)
CRD_SCOPE_COLUMNS = _change('CRDs show their scope and versions', 37)
CEL_COST_BOUNDS_NAMES = _change('the cost of CEL rules assumes names of 253 characters', 37)
OBJECT_SET_WARNING = _change('sets of objects in CRDs get a warning', 37)
NEW_CEL_INCLUDES = _change('new CEL expressions may use includes()', None)

# Controllers and the scheduler.
AUTOSCALER_BINARY_UNITS = _change('autoscalers show memory in binary units', 34)
AUTOSCALER_POD_REQUESTS = _change('autoscalers use the requests of the pod', 34)
REPLICASET_NAMES_CUT = _change('long names of Deployments are cut for their ReplicaSets', 34)
SCALE_DOWN_WAITS_FOR_AVAILABLE = _change('StatefulSets wait for available pods to scale down', 34)
AUTOSCALER_MISSING_CONTAINER = _change('autoscalers report a missing container', 35)
STATEFULSET_EVENTS_CAPITALISED = _change('events of StatefulSets begin with a capital', 35)
PREEMPTION_SKIPS_SMALL_NODES = _change('preemption skips nodes that are too small', 34)
SINGLE_POD_CLAIM_IN_USE = _change('the scheduler calls a ReadWriteOncePod claim in use', 34)
SCHEDULER_NAMES_NO_TAINTS = _change('the scheduler names no taints', 34)
NO_RELEASED_CLAIM_REPORTED = _change('the scheduler reports that it released no claim', 34, closes=37)
UNFINISHED_POOLS_SKIPPED = _change('devices of unfinished pools are skipped', 35)
DEVICE_ALTERNATIVES_SCORED = _change('nodes are scored by their device alternatives', 35)
IMAGE_VOLUME_LOCALITY = _change('image volumes count for image locality', 36)
CONFIGURATIONS_LISTED_ONCE = _change('allocations list each configuration once', 37)
SELECTOR_ERRORS_NAME_DEVICE = _change('errors of selectors name the device', 37)
PREEMPTION_NODE_REPORTED = _change('the scheduler reports where it preempts', 37)
ON_DELETE_COMPLETES_UPDATE = _change('OnDelete completes the update of a StatefulSet', 37)

# Nodes.
RESIZE_COMPLETED_EVENT = _change('a completed resize is an event', 34)
TWO_VOLUMES_OF_ONE_CLAIM = _change('a pod may have two volumes of one claim', 35)
RESIZE_STEP_EVENTS = _change('each step of a resize is an event', 35)
START_EVENTS_WITHOUT_NAME = _change('events of a start do not name the container', 35)
SANDBOX_NOT_READY_REASON = _change('a pod without a sandbox has the reason PodSandboxNotReady', 37)
DECIMAL_EPHEMERAL_STORAGE = _change('ephemeral storage has decimal units', 37)
NODE_EVENTS_HAVE_UID = _change('events of a node have its uid', 37)
PULL_SECRET_WARNING_ON_FAILURE = _change('only a failed pull reports missing pull secrets', 37)
MORE_SAFE_TCP_SYSCTLS = _change('tcp_slow_start_after_idle and tcp_notsent_lowat are safe', 37)

# Devices.
PARTIAL_KEYS_IN_APPLY = _change('applied list items need only some of their keys', 34)
CAPACITY_STEP_FITS_INT64 = _change('capacity ranges with a step must fit int64', 37)
CLAIMS_KEEP_GATED_FIELDS = _change('claims keep two gated fields', 34, closes=35)
DECLARATIVE_DEVICE_ERRORS = _change('device errors match declarative validation', 35)
DEVICE_TAINT_WITHOUT_EFFECT = _change('device taints may have no effect', 35)
DEVICE_KEY_ERRORS_NAME_MAP = _change('errors in keys of device maps name the map', 36)
CAPACITY_ERRORS_NAME_DEFAULT = _change('errors of a capacity range name the default', 37)
CLAIMS_BLOCK_POD_DELETION = _change('generated claims block the deletion of their pod', 34, closes=35)
SLICES_SELECTED_BY_POOL = _change('slices are selected by pool', 37)
UPPERCASE_DRIVER_WARNING = _change('uppercase device drivers get a warning', 35)
