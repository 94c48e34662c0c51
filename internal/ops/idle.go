package ops

import (
	"runtime"
	"sync"
	"syscall"
	"time"
)

// Idle measures the share of the process's CPUs that it didn't use. It stands in for the idle time
// of Kafka's thread pools, because any CPU can handle any request. The zero value is ready to use.
type Idle struct {
	mu           sync.Mutex
	older, newer cpuSample
}

type cpuSample struct{ uptime, used time.Duration }

// share covers the last one to two minutes, if it is called at least once a minute.
func (i *Idle) share(now cpuSample, cpus int) float64 {
	i.mu.Lock()
	defer i.mu.Unlock()
	if now.uptime-i.newer.uptime >= time.Minute {
		i.older, i.newer = i.newer, now
	}
	available := max(now.uptime-i.older.uptime, 1) * time.Duration(cpus)
	return max(0, 1-float64(now.used-i.older.used)/float64(available))
}

// Idle writes the idle share under the names of both thread pools.
func (w *Writer) Idle(i *Idle) {
	used, ok := cpuTime()
	if !ok {
		return
	}
	share := i.share(cpuSample{time.Since(started), used}, runtime.GOMAXPROCS(0))
	write := func(b Beans, pool, attribute string) {
		name := pool + "AvgIdle_Percent"
		if w.profile == Confluent {
			name = pool + "AvgIdlePercent" + attribute
		}
		w.Gauge(b.name(name), b.help+pool+"AvgIdlePercent").Float(share)
	}
	write(w.Beans("kafka.server", "KafkaRequestHandlerPool"), "RequestHandler", "_OneMinuteRate")
	write(w.Beans("kafka.network", "SocketServer"), "NetworkProcessor", "")
}

func cpuTime() (used time.Duration, ok bool) {
	var usage syscall.Rusage
	err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()), err == nil
}
