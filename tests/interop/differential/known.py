"""The differences from Kafka that stay, with reasons. After a change, run `scripts/test/differential.sh --page`.

A line is a difference as the test prints it. In it, `*` stands for anything, and `(a|b)` for one of several texts.
"""


class Known:
    """`what` and `why` are sentences for the manual."""

    def __init__(self, what, why, *lines):
        self.what, self.why, self.lines = what, why, lines


CLUSTER = [
    Known(
        "Streams groups and the requests of a share coordinator are missing.",
        "Streams uses classic groups here, and only Kafka's brokers send the others.",
        "cluster.versions/all/ApiKeys/(*ShareGroupState*|StreamsGroup*): * -> absent",
    ),
    Known(
        "There are no requests for delegation tokens, log directories, features and KRaft membership.",
        "dlog lacks these things, or manages them with its own commands.",
        "cluster.versions/all/ApiKeys/(*DelegationToken|AlterReplicaLogDirs): * -> absent",
        "cluster.versions/all/ApiKeys/(UpdateFeatures|Unregister*|*RaftVoter): * -> absent",
    ),
    Known(
        "ListOffsets ends at version 9, OffsetCommit and OffsetFetch at 9, and DescribeLogDirs at 4.",
        "Clients choose these by themselves. The newer ones serve tiered storage, commits by topic id and "
        "cordoned log directories.",
        "cluster.versions/all/ApiKeys/ListOffsets: 1-11 -> 1-9",
        "cluster.versions/all/ApiKeys/(OffsetCommit: 2-10 -> 2-9|OffsetFetch: 1-10 -> 1-9)",
        "cluster.versions/all/ApiKeys/DescribeLogDirs: 1-5 -> 1-4",
    ),
    Known(
        "ApiVersions ends at version 4, TxnOffsetCommit at 5, and DeleteGroups at 2.",
        "Clients choose these by themselves. The newer ones check the ids of the cluster and the node, commit by "
        "topic id, and add a message to an error.",
        "cluster.versions/all/ApiKeys/(ApiVersions: 0-5 -> 0-4|TxnOffsetCommit: 0-6 -> 0-5|DeleteGroups: 0-3 -> 0-2)",
        "cluster.malformed/future ApiVersions: *0005 -> *0004",
    ),
    Known(
        "`share.version` is 1.",
        "Level 2 turns on Kafka's dead-letter topics. Those of dlog's queues need no feature.",
        "cluster.versions/all/(Supported|Finalized)Features/share.version/M*: 2 -> 1",
    ),
    Known(
        "CreateTopics 0 and 1 and DeleteTopics 0 work.",
        "Kafka 4 has dropped them, but releases of aiokafka and kafka-go that are still in use send them.",
        "cluster.versions/all/ApiKeys/(CreateTopics: 2-7 -> 0-7|DeleteTopics: 1-6 -> 0-6)",
    ),
    Known(
        "The only features are `dlog.level`, `share.version` and `transaction.version`, and the quorum's "
        "listener is called `PEER`.",
        "Kafka's other features and its controller listener describe parts that dlog does not have.",
        "cluster.versions/all/(Supported|Finalized)Features/(*.version: * -> absent|dlog.level: absent -> *)",
        "cluster.versions/all/SupportedFeatures/transaction.version(: absent -> *|/MinVersion: 0 -> 2)",
        "cluster.versions/all/SupportedFeatures/share.version(: absent -> *|/MinVersion: 0 -> 1)",
        "admin.describe_quorum/usual/Nodes/1/Listeners/(CONTROLLER: * -> absent|PEER: absent -> *)",
    ),
    Known(
        "ApiVersions accepts any name and version of a client library.",
        "They are only shown to operators, so a refusal would lock a program out for nothing.",
        "cluster.versions/invalid software name: 42 -> 0",
    ),
    Known(
        "There is no topic `__consumer_offsets`.",
        "Committed offsets are stored in another format. Read them with OffsetFetch or from the metrics.",
        "cluster.topics/offsets topic: 0 -> 3",
    ),
    Known(
        "A partition, group, id or resource that a reading request names twice gets one response.",
        "Otherwise a small request could ask for a huge response. Kafka answers twice, or refuses it in ListOffsets. "
        "AddPartitionsToTxn also answers once.",
        "commits.(from_outside/read a partition|several_groups/)*twice/*+: {error 0} -> absent",
        "(groups|configs).describe/twice/*+: {error 0} -> absent",
        "transactions.(describe|add_partitions)/twice/*+: * -> absent",
        "offsets.wrong_place/partition twice/*/(ErrorCode: 42 -> 0|Offset: -1 -> 0|LeaderEpoch: -1 -> <epoch>)",
    ),
    Known(
        "A malformed request gets a specific error.",
        "In these cases Kafka answers `UNKNOWN_SERVER_ERROR` or closes the connection: a batch that cannot be "
        "decompressed, an unknown operation in a setting or ACL, and a login without a handshake.",
        "produce.bad_batches/(garbage as gzip|unknown codec): -1 -> 87",
        "configs.change/unknown operation/*/ErrorCode: -1 -> 42",
        "grants.refused/(any resource|any operation|matching pattern|unknown operation): (-1|closed) -> 42",
        "grants.usual/(describe|delete by an) unknown type: closed -> *",
        "logins.authenticate/no handshake, 1: closed -> {error 34}",
    ),
    Known(
        "A reassignment cannot change the number of replicas.",
        "That number is a property of the whole topic in dlog, and `dlog topic alter --replicas` changes it.",
        "replicas.move/(same number required|more replicas)/*/ErrorCode: 0 -> 38",
    ),
]

RECORDS = [
    Known(
        "Some odd batches that Kafka stores are refused.",
        "These are batches whose offsets are out of order, or that claim to have an append time. Kafka rewrites "
        "them, whereas dlog keeps a producer's bytes.",
        "produce.bad_batches/(offsets out of order: 0 -> 87|append time: 0 -> 35)",
    ),
    Known(
        "A batch of an unknown format gets `INVALID_RECORD`.",
        "Kafka's `CORRUPT_MESSAGE` would make a client repeat it in vain.",
        "produce.bad_batches/format 3: 2 -> 87",
    ),
    Known(
        "Timestamps are not checked, whatever `message.timestamp.after.max.ms` says.",
        "Kafka 4 refuses those more than an hour ahead, which would delay retention. In dlog that counts from arrival.",
        "produce.times/next year: 32 -> 0",
    ),
    Known(
        "A repeated batch gets no append time, unless the topic uses append times.",
        "Kafka returns the producer's own timestamp there, although it returns none for the first attempt.",
        "(produce.idempotence|transactional_writes.batches)/*repeated/*/LogAppendTimeMs: T+0 -> -1",
    ),
    Known(
        "A compacted topic accepts records without a key, and DeleteRecords.",
        "Such records are never compacted away.",
        "compaction.no_key/record: 87 -> 0",
        "offsets.trimming/compacted topic/*/(ErrorCode: 44 -> 0|LowWatermark: -1 -> 0)",
    ),
    Known(
        "ListOffsets gives no leader epoch for the earliest offset of a compacted log.",
        "Its record may be gone, and the epoch with it. Clients take -1 as unknown, and skip their check.",
        "compaction.(survivors|tombstones)/earliest/*/LeaderEpoch: <epoch> -> -1",
    ),
    Known(
        "A fetch session ends with its connection.",
        "Clients begin a new one after they reconnect. A node has room for 16,384 partitions in sessions for each "
        "shard. Further clients get no session, and name all partitions in each request.",
        "fetch.session_of_another_connection/next: allowed -> 70",
    ),
    Known(
        "Each partition's first batch may exceed the limit for a partition, within that for the response.",
        "Kafka allows this for one partition only, so large batches in the others have to wait for their turn.",
        "fetch.limits/(0|1) for each partition/*/Partitions/0/Records/0: absent -> *",
    ),
    Known(
        "Followers serve only the Kafka consumers whose `client.rack` is theirs.",
        "Any other consumer is there because of old metadata, and gets new records sooner at the leader.",
        "replicas.wrong_node/follower, Fetch/*/ErrorCode: 0 -> 6",
        "replicas.wrong_node/follower, Fetch/*/(HighWatermark|LastStableOffset|LogStartOffset): 0 -> -1",
        "replicas.wrong_node/follower, Fetch/*/(AbortedTransactions: null -> absent|CurrentLeader/*: -1 -> *)",
        "replicas.wrong_node/follower, Fetch/NodeEndpoints/2: absent -> *",
    ),
    Known(
        "A node without a replica of a partition does not name the leader in its error.",
        "Only the replicas know it at all times. The client asks for metadata instead.",
        "replicas.wrong_node/no replica, */(CurrentLeader/*: * -> -1|NodeEndpoints/2: * -> absent)",
    ),
    Known(
        "A Fetch from a Kafka broker closes the connection.",
        "Kafka brokers cannot be replicas in a dlog cluster.",
        "fetch.wrong_place/as a broker: * -> closed",
    ),
    Known(
        "The search for the greatest timestamp ignores deleted records.",
        "Kafka can return an offset below the log start, which nobody can read.",
        "offsets.by_time/trimmed to 7, greatest time/*: * -> -1",
    ),
]

TOPICS = [
    Known(
        "Some defaults differ.",
        "Records are kept forever, segments are smaller and have no age limit, and every write is synced. See the "
        "[topic settings](topic-settings.md).",
        "configs.defaults/*/(retention.ms|local.retention.ms|local.retention.bytes|segment.bytes|segment.ms)/Value: *",
        "configs.defaults/*/(flush.ms|flush.messages|message.timestamp.after.max.ms)/Value: *",
        "configs.defaults/*/min.insync.replicas/ConfigSource: 3 -> 5",
    ),
    Known(
        "`min.insync.replicas` is refused if it asks for a guarantee that dlog does not give.",
        "A write needs a majority, so two replicas do not outlive a node, and three do not wait for the third.",
        "replicas.replication/(2 replicas, 1|3 replicas, 3) in sync/(ErrorCode: 0 -> 40|ReplicationFactor: * -> -1)",
    ),
    Known(
        "`segment.bytes` may be below 1 MiB, and three settings that Kafka 4 has dropped are accepted.",
        "Topic definitions from Kafka 3 keep working.",
        "configs.(values|stored_values)/segment.bytes/'1048575': error 40 -> *1048575",
        "configs.combinations/(dropped in Kafka 4|downconversion|time difference): 40 -> 0",
    ),
    Known(
        "`min.compaction.lag.ms` may exceed `max.compaction.lag.ms`, and `compression.gzip.level` may be 0.",
        "The minimum lag overrides the maximum, and the level has no effect because dlog has fixed levels.",
        "configs.combinations/lags crossed: 40 -> 0",
        "configs.(values|stored_values)/compression.gzip.level/'0': error 40 -> *0",
    ),
    Known(
        "The synonyms of `retention.ms` include the default `log.retention.ms`.",
        "Kafka leaves it out because its own default is given in hours.",
        "configs.describe/synonyms/*/retention.ms/Synonyms/log.retention.ms: absent -> *",
    ),
    Known(
        "A topic that DeleteTopics names both by name and by id is deleted.",
        "Kafka refuses the request as a duplicate, but what it asks for is clear.",
        # The two deletions run at once, and the later one finds no topic.
        "topics.delete_by_id/once by each/Responses/"
        "(v/ErrorCode: 42 -> 0|<id of v>: absent -> {error 100}|v+: absent -> {error 3})",
    ),
    Known(
        "A group lists settings that Kafka doesn't list.",
        "Two are those of dlog's queues. Kafka has the others too, and leaves them out of that answer.",
        "configs.of_groups/written back/*: absent -> 0",
    ),
    Known(
        "Groups and brokers have fewer settings that can be changed.",
        "A group has `consumer.session.timeout.ms` and those of queues. A broker has the defaults of topics, which "
        "hold for the whole cluster and are copied into new topics, so a change leaves existing ones as they are. "
        "Loggers and client metrics have none, and ListConfigResources is missing.",
        "configs.describe/(loggers|client metrics)/*/ErrorCode: 0 -> 42",
        "cluster.versions/all/ApiKeys/ListConfigResources: * -> absent",
    ),
    Known(
        "`a.b` and `a_b` can both be topics.",
        "They collide in the names of Kafka's metrics, but not in dlog's labels.",
        "topics.create/underscore in its place/*",
    ),
    Known(
        "A topic with too many partitions gets `INVALID_PARTITIONS`.",
        "The limit applies to each topic. Kafka's `POLICY_VIOLATION` is about the size of the whole request.",
        "topics.create/a million partitions/*/ErrorCode: 44 -> 37",
    ),
    Known(
        "A topic that is only validated gets no id.",
        "Kafka makes one up that is never used.",
        "topics.validate/only/Topics/new/TopicId: <id> -> <no id>",
    ),
]

GROUPS = [
    Known(
        "A group is a classic one while it is empty, and a consumer waits beside members that aren't consumers.",
        "It gets `COORDINATOR_LOAD_IN_PROGRESS`, and so joins once the group is empty.",
        "shared_groups.both_protocols/among workers: 69 -> 14",
        "shared_groups.describe/empty: allowed -> 69",
        "shared_groups.refused/MemberEpoch=5: 69 -> 25",
    ),
    Known(
        "In a group with both protocols, a classic member's commit for a partition that has moved is dropped.",
        "It gets no error, as in Kafka, which lets it overwrite the new owner's offset.",
    ),
    Known(
        "A commit without a leader epoch gets `REBALANCE_IN_PROGRESS` if its topic was created again since the "
        "last rebalance.",
        "In Kafka, that offset skips records of the new topic.",
    ),
    Known(
        "With `group.protocol=consumer`, answers repeat an unconfirmed assignment.",
        "So a lost one does no harm.",
        "shared_groups.moves/unreported/partitions: null -> 2",
    ),
    Known(
        "DescribeGroups shows the groups of that protocol too, and OffsetFetch ignores a member's epoch.",
        "Older monitors know no other request, and reading offsets changes nothing.",
        "shared_groups.describe/as a classic one: 69 -> allowed",
        "shared_groups.commits/read with an old epoch: 113 -> allowed",
    ),
    Known(
        "A group's name has 1 to 1,024 bytes.",
        "It is part of the key of each committed offset. Kafka also stores offsets under the empty name.",
        "commits.odd_groups/(empty|long) name/*/ErrorCode: 0 -> 24",
        "commits.odd_groups/read the empty name/*/CommittedOffset: 1 -> -1",
    ),
    Known(
        "A session timeout may be as short as 1 s.",
        "Kafka's minimum of 6 s can be lowered by a broker setting, which dlog does not have.",
        "membership.refused_joins/session of 3 s: True -> False",
    ),
    Known(
        "A member's commit to a deleted group always gets `ILLEGAL_GENERATION`.",
        "That makes the member join again. Kafka answers `GROUP_ID_NOT_FOUND` from version 9 on.",
        "commits.odd_groups/generation of an unknown group/*/ErrorCode: 69 -> 22",
    ),
    Known(
        "A group's generation does not rise when its last member leaves.",
        "The next join raises it, which is enough to fence old members.",
        "membership.rebalance/c joins the empty group/GenerationId: 6 -> 5",
    ),
    Known(
        "A static member that restarts with other topics starts a rebalance.",
        "In Kafka it keeps its old assignment, and does not read the new topics until the next rebalance.",
        "membership.static_member_with_other_topics/restart/(GenerationId: 1 -> 2|SkipAssignment: True -> False)",
    ),
    Known(
        "A static leader that restarts is told no leader before JoinGroup 9.",
        "Kafka tells it its former id. Either keeps it from assigning partitions again.",
        'membership.static_members/restart/Leader: <a> -> ""',
    ),
]

QUEUES = [
    Known(
        "A take gets at most `MaxRecords` in either mode.",
        "Kafka rounds up to whole batches by default, and so locks jobs that other workers could have.",
        "queues.renewals/one of a batch: 2/1 3/1 4/1 -> 2/1",
    ),
    Known(
        "To release or renew a finished job gets `INVALID_RECORD_STATE`, as does any verdict on a future one.",
        "The worker has no lock on it. Kafka says nothing of the first, and `INVALID_REQUEST` of the second.",
        "queues.(verdicts/released twice|renewals/of an accepted job): allowed -> 121",
        "queues.verdicts/beyond the end: 42 -> 121",
    ),
    Known(
        "Overlapping acknowledgements get `INVALID_REQUEST`.",
        "Kafka answers `INVALID_RECORD_STATE`.",
        "queues.bad_acknowledgements/overlapping*: *121 -> *42",
    ),
    Known(
        "The answer to an acknowledgement names no leader.",
        "Any node takes it. Kafka names the broker 0 when there is nothing to say.",
        "queues.*/CurrentLeader/(LeaderId: 0|LeaderEpoch: <epoch>) -> -1",
    ),
]

TRANSACTIONS = [
    Known(
        "WriteTxnMarkers is missing, AddPartitionsToTxn ends at version 3, and ListTransactions at 1.",
        "Only Kafka's brokers send the first two, and `kafka-transactions abort`. The last has no filter by pattern.",
        "cluster.versions/all/ApiKeys/(WriteTxnMarkers: * -> absent|AddPartitionsToTxn: 0-5 -> 0-3)",
        "cluster.versions/all/ApiKeys/ListTransactions: 0-2 -> 0-1",
    ),
    Known(
        "A transaction's timeout may be one hour, and its id has 1 to 1,024 bytes.",
        "Kafka's limit of 15 minutes refuses Flink's default. Groups in a transaction need a valid name too.",
        "transactions.init/(an hour's timeout: 50 -> allowed|long id: allowed -> 42)",
        "transactions.add_offsets/empty group/ErrorCode: 0 -> 24",
        "transactional_writes.batches/first, empty id: 42 -> 49",
    ),
    Known(
        "A repeat of the last EndTxn succeeds in any version, and also during the next transaction.",
        "It changes nothing, and Flink repeats its commit after a restart. Kafka answers `PRODUCER_FENCED`.",
        "transactions.end/(commit|abort), repeated in the next transaction/*",
        "transactions.recovery/repeated in the other protocol/ErrorCode: 90 -> 0",
    ),
    Known(
        "After a timeout, an abort succeeds and a commit gets `PRODUCER_FENCED`.",
        "Kafka refuses that abort before EndTxn 5, and answers the commit with `INVALID_TXN_STATE` from then on.",
        "transactions.timeout/(abort/ErrorCode: (47|90) -> 0|commit/ErrorCode: 48 -> 90)",
    ),
    Known(
        "A request of the old protocol on an older connection gets `NOT_COORDINATOR`.",
        "It may be [late](../kafka.md#transactions), and in Kafka it would end the wrong transaction.",
        "transactions.late_request/on an older connection/ErrorCode: 0 -> 16",
    ),
    Known(
        "A partition gets no marker if the transaction has written nothing to it.",
        "There is nothing to end.",
        "transactional_writes.markers/nothing written/*/Offset: 1 -> 0",
    ),
    Known(
        "Fetch lists only the aborted transactions that overlap its batches.",
        "Kafka may list later ones too, which clients don't need.",
        "transactional_writes.reading/one batch/*/AbortedTransactions/1: * -> absent",
    ),
    Known(
        "A search by time finds no markers, and for `read_committed` looks only below the last stable offset.",
        "A marker has the time of its commit, so Kafka finds it in place of the records, if those have older times. "
        "If only the last marker is late enough, dlog answers with the end.",
        "transactional_writes.offsets/(marker, level 0|greatest time, level (0|1))/*/(Timestamp|Offset|LeaderEpoch): *",
    ),
    Known(
        "DeleteRecords stops at an open transaction, and a group with offsets in one cannot be deleted.",
        "In Kafka, the transaction then commits without these parts.",
        "transactional_writes.offsets/trim into an open transaction/*/(ErrorCode: 0 -> 1|LowWatermark: 3 -> -1)",
        "transactional_writes.stable/delete the group/*/ErrorCode: 0 -> 68",
    ),
    Known(
        "A committed offset is unstable exactly while a transaction can still change it.",
        "Kafka waits for one that a later commit has overridden, and leaves a partition's first offset out of a list "
        "of all.",
        "transactional_writes.stable/after a plain commit/*/0/(ErrorCode: 88 -> 0|CommittedOffset: -1 -> 3)",
        "transactional_writes.stable/all, True/*/Partitions/2: absent -> {error 88}",
    ),
    Known(
        "TxnOffsetCommit always needs the producer's own transactional id.",
        "From version 5 on, Kafka accepts any id once the group is part of the transaction.",
        "transactional_writes.staged/unknown id/*/ErrorCode: 0 -> 49",
    ),
    Known(
        "A transaction that has ended has no start time, and its groups are not among its topics.",
        "So a filter by duration finds only unfinished ones. `dlog transaction describe` shows the groups.",
        "transactions.*/*/TransactionStartTimeMs: <now> -> -1",
        "transactions.listing/any for an hour/TransactionStates/empty: * -> absent",
        "transactions.add_offsets/open/*/Topics/__consumer_offsets: * -> absent",
    ),
    Known(
        "DescribeProducers describes a producer's last batch, and gives its time only in an open transaction.",
        "Kafka also counts markers, and has a coordinator's epoch. It calls an invalid name invalid, not unknown.",
        "transactions.producers/(open|ended)/*/LastTimestamp: * -> -1",
        "transactions.producers/ended/*/(ProducerEpoch: 1 -> 0|LastSequence: -1 -> *|CoordinatorEpoch: 0 -> -1)",
        "transactions.producers/invalid name/*/ErrorCode: 17 -> 3",
    ),
]

SECURITY = [
    Known(
        "Without TLS, SaslHandshake answers `UNSUPPORTED_SASL_MECHANISM` with advice in place of a mechanism, "
        "except on a `SASL_PLAINTEXT` listener.",
        "Clients print that list, and do not send their token in plain text.",
        "logins.without_authentication/handshake, 1/(ErrorCode: 34 -> 33|Mechanisms/0: absent -> *)",
    ),
    Known(
        "One request may change both SCRAM mechanisms of a user. An empty salt or a malformed hash is refused.",
        "Kafka takes one change for each user, and stores credentials with which nobody can log in.",
        "passwords.usual/both mechanisms/*: 92 -> 0",
        "passwords.usual/(no salt|short hash)/*: 0 -> 93",
    ),
    Known(
        "SCRAM credentials need the role admin, and a refusal repeats the names of the request.",
        "With Kafka's Alter on the cluster, an operator could take over any login.",
        "passwords.usual/may not describe/Results/*",
    ),
    Known(
        "ACLs are refused if no grant can express them.",
        "These are DENY, single hosts, ClusterAction, delegation tokens and a `*` inside a name.",
        "grants.refused/(deny|one host|cluster action|delegation token|star in a name): 0 -> 42",
    ),
    Known(
        "DeleteAcls lists an ACL only under the first filter that matches it.",
        "This keeps the response no larger than the list of all ACLs.",
        "grants.usual/delete by overlapping filters/1/MatchingAcls/*",
    ),
    Known(
        "Reading or writing includes DescribeConfigs, and idempotence needs no permission.",
        "An application then needs only one grant for each topic.",
        "permissions.topic_operations/(READ|WRITE), DescribeConfigs: 29 -> allowed",
        "permissions.topic_operations/(READ, operations: 264 -> 1288|WRITE, operations: 272 -> 1296)",
        "permissions.group_operations/READ, operations/*/AuthorizedOperations: 264 -> 1288",
        "permissions.cluster_operations/*, InitProducerId: 31 -> allowed",
        "permissions.nothing_granted/InitProducerId, cluster/*",
    ),
    Known(
        "Describe, Alter and All on the cluster are the [roles](security.md#permissions) viewer, operator and admin.",
        "All three see every topic and the nodes' settings. Only an admin reads every topic, and sees or changes "
        "ACLs and quotas.",
        "permissions.cluster_operations/(DESCRIBE, operations: 256 -> 1280|ALTER, operations: 384 -> 1408)",
        "permissions.cluster_operations/(DESCRIBE|ALTER), DescribeConfigs: 31 -> allowed",
        "permissions.cluster_operations/((DESCRIBE|ALTER|ALL), Metadata|ALL, Fetch): 29 -> allowed",
        "permissions.cluster_operations/(DESCRIBE|ALTER), (Describe|Create|Delete)Acls: allowed -> 31",
        "permissions.cluster_operations/*_CONFIGS, (Describe|Alter)ClientQuotas: allowed -> 31",
    ),
    Known(
        "A topic that the user may not see is unknown by its id, and a refused deletion does not name it.",
        "Topic ids can be guessed in dlog, so Kafka's authorization error would reveal which topics exist.",
        "permissions.by_id/nothing, */ErrorCode: 29 -> 100",
        "permissions.by_id/describe, DeleteTopics/Responses/(t: * -> absent|<id of t>: absent -> {error 29})",
        "permissions.(topic|cluster)_operations/*, (Fetch|Produce): 29 -> 100",
        "permissions.transactions/no topic, * Produce: 29 -> 100",
        "permissions.nothing_granted/(Fetch|Produce)/Responses/<id of t>/*/ErrorCode: 29 -> 100",
    ),
    Known(
        "Quotas are byte rates of users.",
        "They are stored with the users, so they need an admin's login. Client ids have none.",
        "quotas.refused/client id: 0 -> 42",
        "quotas.without_authentication/alter/*/ErrorCode: 0 -> 31",
    ),
]

SECTIONS = {
    "Requests and the cluster": CLUSTER,
    "Records": RECORDS,
    "Topics and settings": TOPICS,
    "Consumer groups": GROUPS,
    "Share groups": QUEUES,
    "Transactions": TRANSACTIONS,
    "Security": SECURITY,
}
KNOWN = [known for section in SECTIONS.values() for known in section]
