//go:build integration

package replay

// meant is an intentional difference from Kafka. pattern matches lines like "SCENARIO: STEP FIELD:
// recorded …, now …".
type meant struct{ pattern, why string }

var meantByVoter = []meant{
	{`^(vote/wrong: (client vote epoch=10 log=0/0 as=1|node state)|lead/contradicted|follow/(two-leaders|own-name|high-watermark-back)).* answer`,
		"Kafka's process ends. We refuse the request, or ignore it, and live on."},
	{`^(lead/snapshot|follow/reads): 3 snapshot .*`, "Kafka fails while it writes an error of FetchSnapshot. We answer it."},
	{`^elect/(refused|lost): 2 asked.* after \d+:`, "Who loses an election tries again sooner."},
	{`^voters/remove-leader: 2 copies`, "A leader that removed itself may have resigned before the last fetch, in Kafka too."},
	{`^voters/remove-leader: 2 asked EndQuorumEpoch.*leaderEndpoints`, "A leader that is no longer a voter says where it is."},
	{`^follow/diverges-inside: 3 asked`, "We cut whole batches."},
	{`^follow/end-pre-vote: 3 prevote .*voteGranted: recorded false, now true`, "After EndQuorumEpoch a follower grants pre-votes."},
	{`^follow/own-connection: 2 asked ControllerRegistration answer.request.features`, "Kafka lists the features in the order of a hash map."},
}

var meantByLeader = []meant{
	{`^follow/.*: 2 asked.* answer.request.maxWaitMs: recorded 500, now 0$`, "The first fetch of a session does not wait."},
	{`^min-isr/raised: .*recorded 1, now 2$`, "A lower min.insync.replicas moves the high watermark at once."},
	{`^session/pipeline: a answers`, "Requests of a connection overlap."},
	{`^moved/trim-waits: d answers`, "DeleteRecords ends when the leader moves."},
	{`^produce/twice: `, "Both batches for a partition that is named twice are written."},
	{`^follow/(diverging|below-high-watermark|inside-batch): `, "We cut whole batches."},
	{`^follow/(log-start-high|overlap|repeated|gap-large-inside|fenced): `, "A partition that can't be copied is tried again."},
	{`^follow/log-start: 2 asked within=400 answer.request.(maxWaitMs|topics.*logStartOffset): `, "A follower reports a new log start only when it has stored it, and asks with a short wait until then."},
	{`^follow/overlap-inside: `, "Of two batches that overlap, either may have a damaged offset. Neither is copied."},
	{`^follow/gaps: `, "A last batch after a gap is asked for again, so that the leader checks its offset. The script doesn't send it twice."},
	{`^follow/(range-errors|hangs|error-.*): 2 asked.* after 800: recorded true, now false$`, "A partition that can't be copied is tried again sooner."},
	{`^follow/both: 2 asked within=400 answer.request.topics\[0\].partitions: `, "The partition that failed may be back after 10 ms."},
	{`^follow/session-incomplete: 2 asked answer.request.sessionId: `, "After an incomplete answer the session begins anew."},
	{`^follow/error-offset-moved-to-tiered-storage: `, "The topic has no tiered storage."},
	{`^follow/blocked: leader w 3`, "Metadata is applied while a partition waits for its leader."},
}

var meantByCoordinators = []meant{
	{`^classic too many members during a rebalance: `, "A rebalance doesn't wait for a member that it has refused."},
	{`^random-consumer consumer members 21: `, "A member without topics doesn't take partitions away from the others."},
}

var meantByNode = []meant{
	{`^metadata all requests: `, "ApiVersions lists what is served."},
	{`^configs (everything about a group|key of a group key \w+\.assignor\.offload\.enable): `, "Assignors run in the coordinator."},
	{`^configs keys of one listener `, "The configs of one listener are not called read-only, because they can be changed."},
	{`^configs log levels: `, "Levels of loggers have no documentation."},
	{`^configs (wrong changes|fixed key of a broker key process\.roles): .*"configOperation":(2|4|-1)`, "A wrong change gets an error that names the mistake."},
	{`^configs word of a topic key \w+\.replication\.throttled\.replicas: `, "An empty text that is added to a list is refused. In Kafka a comma stays behind."},
	{`^fetch limits: .*"partitionMaxBytes":-1`, "A negative limit counts as the smallest."},
	{`^(fetch a consumer that says it is a replica|offsets an open transaction): .*"isolationLevel":[57]`, "An unknown isolation level counts as read_uncommitted."},
	{`^fetch (waiting for a topic that goes away|a topic appears in a session): `, "An error comes with an empty list of aborted transactions."},
	{`^metadata topics that are made when asked for v\d+: .*u_x`, "The answer waits briefly for a topic that its request creates."},
	{`^metadata partitions page by page: .*"name":""`, "An empty name gets INVALID_TOPIC_EXCEPTION."},
	{`^offsets records without a time: `, "A record without a time is not the newest."},
	{`^(offsets (deleted records v.|records within a batch)|random-produce times and codecs (14|42)): .*"timestamp":-3,`, "A deleted record is not the newest."},
	{`^produce several partitions: `, "Both batches for a partition that is named twice are written."},
	{`^random-fetch readers with small limits 9: `, "A partition that had nothing to read for a while comes after the others. Each still gets its turn."},
	{`^produce (wrong batch|codec|wrong bytes in a codec) `, "A batch that can't be unpacked gets an error that says so."},
	{`^quotas wrong quotas: `, "An entity that is named twice is shown as it came."},
	{`^topics a timeout of zero: `, "A negative timeout counts as the usual one."},
}
