package livenessloop

import (
	"runtime"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/cluster/liveness"
)

// Dir is a directory of this broker. It is implemented by package node.
type Dir interface {
	// Sample must not wait for the disk.
	Sample() liveness.Sample
	SetImpaired(impaired, hasBetterPeer bool)
	SetBusy(busy bool)
	Probe() error
}

// sample looks at the directories. It first lets the goroutines run that are waiting for a
// processor. If they are many, the tick is late, and their calls don't count against the disk.
func (l *Loop) sample() {
	l.dirs, l.samples = l.opts.Dirs(), l.samples[:0]
	if l.following {
		runtime.Gosched()
	}
	for _, d := range l.dirs {
		l.samples = append(l.samples, d.Sample())
	}
	if l.opts.Clients != nil {
		l.clients = l.opts.Clients()
	}
	l.following = slices.ContainsFunc(l.samples, func(s liveness.Sample) bool { return s.Writes.Waiting > 0 })
}

// probe times one directory on a goroutine of its own.
func (l *Loop) probe(name string) {
	d := l.dirs[slices.IndexFunc(l.samples, func(s liveness.Sample) bool { return s.Name == name })]
	l.running.Go(func() {
		err := d.Probe()
		l.with(func(now time.Time) { l.machine.Probed(now, name, err == nil) })
	})
}
