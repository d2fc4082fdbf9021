"""Removes from answers what may differ between any two clusters, and finds the differences that are left."""

import hashlib
import time
from uuid import UUID

from . import batches

# Texts for people.
DROPPED = {"ErrorMessage", "BatchIndexErrorMessage", "Documentation"}
# Values that a cluster makes up. Those that a scenario knows get a name from it.
MADE_UP = {"TopicId": "id", "MemberId": "member", "Leader": "member", "ProducerId": "producer", "ClusterId": "cluster"}
# Of these, it counts only whether they are known, and above 0.
AMOUNTS = {"PartitionSize", "TotalBytes", "UsableBytes"}
EPOCHS = {"LeaderEpoch", "Epoch"}
# What identifies an element of a list. Clients look elements up, and Kafka's order is often that of a hash map.
KEYS = ["Name", "Topic", "TopicName", "ResourceName", "GroupId", "Key", "TopicId", "MemberId", "ApiKey", "NodeId"]
KEYS += ["BrokerId", "PartitionIndex", "Partition", "PartitionId", "Index", "TransactionalId"]
ABSENT = "absent"


class Normaliser:
    def __init__(self, prefix, cluster):
        self.prefix, self.aliases = prefix, {}
        self.ports = {port: f"<port {node}>" for node, port in cluster.ports.items()}
        # Names for leader epochs. Kafka's begin at 0; dlog's are Raft terms, and begin above those of deleted topics.
        self.epochs = {}

    def alias(self, value, name):
        self.aliases[value] = f"<{name}>"

    def of(self, value, field=None):
        if isinstance(value, dict):
            # Beside an error, Kafka has null or an empty list, depending on where it found the error.
            dropped = DROPPED | {"AbortedTransactions"} if value.get("ErrorCode") else DROPPED
            return {name: self.of(one, name) for name, one in value.items() if name not in dropped}
        if isinstance(value, list):
            return keyed([self.of(one, field) for one in (sorted(value) if field == "Mechanisms" else value)])
        if field in MADE_UP and value not in (None, "", -1, UUID(int=0)) and self.prefix not in str(value):
            return self.aliases.get(value, f"<{MADE_UP[field]}>")
        if isinstance(value, bytes):
            return self.of(batches.decode(value)) if field == "Records" else self.blob(value)
        if isinstance(value, UUID):
            return "<no id>" if value.int == 0 else "<id>"
        if isinstance(value, str):
            return "<path>" if field == "LogDir" else shortened(value.replace(self.prefix, ""))
        return self.number(value, field) if isinstance(value, int) and field else value

    def blob(self, value):
        return shortened(repr(value.replace(self.prefix.encode(), b"")))

    def number(self, value, field):
        if field == "Port":
            return self.ports.get(value, value)
        if field in AMOUNTS and value > 0:
            return "<some>"
        if field in EPOCHS and value >= 0:
            return self.epochs.get(value, "<unknown epoch>")
        if "Time" in field and abs(value - time.time() * 1000) < 600_000:
            return "<now>"
        return f"T{value - batches.T:+}" if "Time" in field and value > 10**12 else value


def shortened(text):
    return text if len(text) <= 60 else f"<{len(text)} characters, {hashlib.sha256(text.encode()).hexdigest()[:8]}>"


def keyed(elements):
    """A list as a dictionary by what identifies its elements, or else by their places."""
    result = {}
    for place, element in enumerate(elements):
        names = [element[key] for key in KEYS if element.get(key) is not None] if isinstance(element, dict) else []
        key = str(names[0] if names else place)
        while key in result:
            key += "+"
        result[key] = element
    return result


def differences(kafka, dlog, path=""):
    """A line for each value that differs, as `PATH: KAFKA'S -> DLOG'S`."""
    if isinstance(kafka, dict) and isinstance(dlog, dict):
        for key in kafka | dlog:
            yield from differences(kafka.get(key, ABSENT), dlog.get(key, ABSENT), f"{path}/{key}")
    elif kafka != dlog:
        yield f"{path}: {shown(kafka)} -> {shown(dlog)}"


def shown(value):
    if not isinstance(value, dict):
        return '""' if value == "" else "null" if value is None else str(value)
    if "ErrorCode" in value:
        return f"{{error {value['ErrorCode']}}}"
    return "{" + ", ".join(value)[:80] + "}"
