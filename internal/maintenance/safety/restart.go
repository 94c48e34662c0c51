package safety

import "time"

// A rolling restart takes these steps for each node, in highwater roll and in the Helm chart:
// ask Stop, announce the restart, restart, wait until all replicas are in sync, wait LeadAfter,
// elect the node's preferred leaders, and wait RestartPause.
const (
	// RestartLinger is how long a stopping broker keeps its connections open after its leaders have
	// moved. It exceeds the Java producer's retry.backoff.max.ms.
	RestartLinger = 1200 * time.Millisecond
	// LeadAfter is how long a restarted node stays in sync before it gets its leaders back.
	LeadAfter = time.Second
	// ElectionSpread limits the time over which these elections are spread, to spare the clients.
	ElectionSpread = 15 * time.Second
	// RestartPause lets clients find the new leaders before the next node stops.
	RestartPause = 5 * time.Second
)

// RollHeartbeat is how often a roll tells all brokers that it is running.
const RollHeartbeat = 2 * time.Second
