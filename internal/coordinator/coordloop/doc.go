// Package coordloop runs the shards of a coordinator on the partitions of its internal topic.
//
// A Loop has one Runner for each partition that this broker leads. The Runner loads the shard from
// the log, runs one operation at a time, appends the records, and sends each response once
// everything that the shard wrote before it is committed. Reads of committed state don't wait.
// A Runner lives for a single leadership: when the broker stops leading the partition, the Runner
// ends, and all pending requests get NOT_COORDINATOR. A panic in a shard fails the request that
// caused it, and the Loop loads that shard again.
//
// A Runner has no goroutine and no clock, so that the simulator can run the same code. The Loop
// owns one goroutine for each Runner. Start with runner.go.
package coordloop
