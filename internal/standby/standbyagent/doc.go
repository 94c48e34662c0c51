// Package standbyagent is a broker's part in a pair of clusters. It collects what package standby
// decides on, and copies the source's logs.
//
// It starts no goroutine and has no clock. Its jobs are methods that do one round and block only in
// the Network: Watch, Drive, ReadClocks, PollOffsets, Copier.Step and Answer. Package standbyloop
// gives each a goroutine, and the simulator a coroutine. Start with agent.go.
package standbyagent
