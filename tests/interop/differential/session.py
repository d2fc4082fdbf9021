"""One run of a scenario against one cluster."""

import time
from collections.abc import Callable
from typing import NamedTuple
from uuid import UUID

from . import batches, build
from .normal import Normaliser
from .servers import ADMIN
from .wire import CLOSED, request, until

# After these, Kafka's brokers need a moment to follow their controller.
CHANGES = ("Create", "Alter", "IncrementalAlter", "DeleteTopics", "DeleteAcls", "ElectLeaders")
# In seconds.
REFETCH_PAUSES = (0.01, 0.05, 0.2)


class Scenario(NamedTuple):
    name: str
    play: Callable
    apis: tuple
    versions: range
    setup: str
    is_slow: bool


SCENARIOS = []


def scenario(*apis, since=0, until=99, setup="plain", slow=False):
    """Registers a function that gets a `Session`.

    It runs once for each version that dlog announces of `apis`, from `since` to `until`. An API that
    lacks that version is sent in its nearest one, and all other APIs in their newest. Slow scenarios
    are left out of the quick run.
    """

    def register(play):
        name = f"{play.__module__.rpartition('.')[2]}.{play.__name__}"
        SCENARIOS.append(Scenario(name, play, apis, range(since, until + 1), setup, slow))
        return play

    return register


class Topic(NamedTuple):
    name: str
    id: UUID
    # The leader epoch of its first partition.
    epoch: int = -1


def error_codes(answer):
    if isinstance(answer, dict):
        own = [code for name, code in answer.items() if name in ("ErrorCode", "PartitionErrorCode")]
        return own + error_codes(list(answer.values()))
    return [code for part in answer for code in error_codes(part)] if isinstance(answer, list) else []


def errors(answer):
    """A view of an answer's errors."""
    return " ".join(str(code) for code in error_codes(answer) if code) or "allowed"


def is_ok(answer):
    return answer != CLOSED and not any(error_codes(answer))


def may_have_changed_metadata(request, answer):
    is_dry = request.fields.get("ValidateOnly") or request.fields.get("validateOnly")
    return request.api.startswith(CHANGES) and not is_dry and 0 in error_codes(answer)


def ends_early(request, answer):
    """Whether a Fetch without a session has got some records, but not all that its answer tells of."""
    if request.api != "Fetch" or "SessionEpoch" in request.fields or answer == CLOSED or answer.get("ThrottleTimeMs"):
        return False
    end = "LastStableOffset" if request.fields.get("IsolationLevel") else "HighWatermark"
    for topic in answer["Responses"]:
        for partition in topic["Partitions"]:
            got = batches.decode(partition["Records"] or b"")
            if got and got[-1]["BaseOffset"] + got[-1]["LastOffsetDelta"] + 1 < partition[end]:
                return True
    return False


class Session:
    """`check` records an answer for the comparison; `must` and `ask` only prepare or look."""

    def __init__(self, cluster, versions, prefix):
        self.cluster, self.versions, self.prefix = cluster, versions, prefix
        self.normal = Normaliser(prefix, cluster)
        # Who sends the next requests, and to which node.
        self.user, self.node = ADMIN, 1
        self.connections, self.opened = {}, []
        self.answers, self.sent = {}, set()

    def close(self):
        for connection in self.opened:
            connection.close()

    def name(self, name):
        """A name for a topic or group that no other run has."""
        return self.prefix + name

    def connect(self):
        self.opened.append(self.cluster.connect(self.node, self.user))
        return self.opened[-1]

    def send(self, request, connection):
        """Returns a function that waits for the answer."""
        version = self.versions[request.api]
        # Kafka stands in with its oldest version for those that it has dropped.
        return connection.send(request, max(version, self.cluster.versions[request.api].start), version)

    def connection(self):
        if (self.node, self.user) not in self.connections:
            self.connections[self.node, self.user] = self.connect()
        return self.connections[self.node, self.user]

    def ask(self, request):
        answer = self.send(request, self.connection())()
        if answer == CLOSED:
            del self.connections[self.node, self.user]
        elif may_have_changed_metadata(request, answer):
            self.cluster.settle()
        return answer

    def must(self, request):
        answer = self.ask(request)
        assert is_ok(answer), f"{request.api} has failed: {answer}"
        return answer

    def check(self, case, request, view=None):
        """Compares the answer, or what `view` makes of it."""
        answer = self.ask(request)
        # Any answer may end early, and dlog's does while the next batch moves from memory to its segment.
        # One that a limit has cut stays as it is.
        for pause in REFETCH_PAUSES:
            if not ends_early(request, answer):
                break
            time.sleep(pause)
            answer = self.ask(request)
        return self.record(case, request, answer, view)

    def start(self, request):
        """Sends a request whose answer may wait. Returns a function that checks it, given a case."""
        answer = self.send(request, self.connect())
        return lambda case, view=None: self.record(case, request, answer(), view)

    def record(self, case, request, answer, view=None):
        self.sent.add((request.api, self.versions[request.api]))
        self.note(case, view(answer) if view and answer != CLOSED else answer)
        return answer

    def note(self, case, value):
        """Compares any value."""
        assert case not in self.answers, f"two cases are called {case}"
        self.answers[case] = self.normal.of(value)

    def own(self, field, key):
        """A view that keeps only this run's entries of a list."""
        return lambda answer: answer | {field: [one for one in answer[field] if self.prefix in one[key]]}

    def topic(self, name="t", partitions=1, configs=None, replicas=1):
        """Creates a topic, and waits until it has leaders."""
        name = self.name(name)
        creation = build.create_topics(build.new_topic(name, partitions, replicas, configs))
        answer = self.ask(creation)
        assert is_ok(answer), f"{name} can't be created: {answer}"
        return self.existing(name)

    def existing(self, name):
        def described():
            topic = self.describe(name)
            return is_ok(topic) and topic

        topic = until(described, f"the leaders of {name}")
        self.normal.alias(topic["TopicId"], f"id of {name.removeprefix(self.prefix)}")
        epochs = {one["PartitionIndex"]: one["LeaderEpoch"] for one in topic["Partitions"]}
        self.normal.epochs |= dict.fromkeys(epochs.values(), "<epoch>")
        return Topic(name, topic["TopicId"], epochs[0])

    def describe(self, name):
        """What Metadata says of a topic, whichever version is under test."""
        asked = request("Metadata", Topics=[{"Name": name}], AllowAutoTopicCreation=False)
        return self.connection().send(asked, 12)()["Topics"][0]

    def missing(self, name="missing"):
        """A topic that doesn't exist."""
        self.normal.alias(UUID(int=7 << 64 | 7), "unknown id")
        return Topic(self.name(name), UUID(int=7 << 64 | 7))
