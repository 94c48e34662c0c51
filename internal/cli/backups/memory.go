package backups

import (
	"os"
	"runtime/debug"
	runtimemetrics "runtime/metrics"
)

// softLimit leaves space for the program's code within 256 MB. Without a limit, the collector would
// let the heap grow to twice the buffers of a copy at full speed.
const softLimit = 190 << 20

// memoryLimit sets the runtime's soft limit, unless the operator has set GOMEMLIMIT.
type memoryLimit struct {
	enabled         bool
	before, current int64
}

func limitMemory() *memoryLimit {
	m := &memoryLimit{enabled: os.Getenv("GOMEMLIMIT") == "", before: debug.SetMemoryLimit(-1)}
	m.adjust()
	return m
}

// adjust raises the limit for a cluster that needs more, so that the collector doesn't run all the
// time.
func (m *memoryLimit) adjust() {
	sample := []runtimemetrics.Sample{{Name: "/gc/heap/live:bytes"}}
	runtimemetrics.Read(sample)
	live := int64(sample[0].Value.Uint64())
	if limit := max(softLimit, live+live/4); m.enabled && limit != m.current {
		m.current = limit
		debug.SetMemoryLimit(limit)
	}
}

func (m *memoryLimit) release() { debug.SetMemoryLimit(m.before) }
