"""ACLs as Kafka's requests name them."""

from .build import TOPIC
from .wire import request

ANY, MATCH, LITERAL, PREFIXED = 1, 2, 3, 4
ALL, READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE, CLUSTER_ACTION, DESCRIBE_CONFIGS, ALTER_CONFIGS = range(2, 12)
DENY, ALLOW = 2, 3


def acl(name, operation=READ, kind=TOPIC, pattern=LITERAL, user="alice", **fields):
    resource = {"ResourceType": kind, "ResourceName": name, "ResourcePatternType": pattern}
    return (
        resource | {"Principal": f"User:{user}", "Host": "*", "Operation": operation, "PermissionType": ALLOW} | fields
    )


def create_acls(*acls):
    return request("CreateAcls", Creations=list(acls))


def matching(name=None, pattern=ANY, user="alice", **fields):
    """A filter."""
    resource = {"ResourceTypeFilter": ANY, "ResourceNameFilter": name, "PatternTypeFilter": pattern}
    entry = {"PrincipalFilter": user and f"User:{user}", "HostFilter": None, "Operation": ANY, "PermissionType": ANY}
    return resource | entry | fields


def delete_acls(*filters):
    return request("DeleteAcls", Filters=list(filters))
