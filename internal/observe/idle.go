package observe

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
	counted      cpuSample // the end of the time that idle covers
	idle         time.Duration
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

// total returns the time for which the average CPU has been idle. It never decreases, although
// threads in system calls can use more CPUs than there are for goroutines.
func (i *Idle) total(now cpuSample, cpus int) time.Duration {
	i.mu.Lock()
	defer i.mu.Unlock()
	if now.uptime > i.counted.uptime {
		i.idle += max(0, now.uptime-i.counted.uptime-(now.used-i.counted.used)/time.Duration(cpus))
		i.counted = now
	}
	return i.idle
}

// Idle writes the idle share under the names of both thread pools.
func (w *Writer) Idle(i *Idle) {
	used, ok := cpuTime()
	if !ok {
		return
	}
	now, cpus := cpuSample{time.Since(started), used}, runtime.GOMAXPROCS(0)
	share := i.share(now, cpus)
	// In Kafka, the first is a meter of nanoseconds, and the second a gauge.
	const handler, processor = "RequestHandlerAvgIdlePercent", "NetworkProcessorAvgIdlePercent"
	handlers, processors := w.Beans("kafka.server", "KafkaRequestHandlerPool"), w.Beans("kafka.network", "SocketServer")
	switch w.profile {
	case Strimzi:
		handlers.family(handler, "RequestHandlerAvgIdle_Percent", gauge).Float(share)
		processors.family(processor, "NetworkProcessorAvgIdle_Percent", gauge).Float(share)
	case Confluent:
		handlers.family(handler, handler+"_OneMinuteRate", gauge).Float(share)
		processors.Gauge(processor).Float(share)
	default:
		handlers.Counter(handler).Int(int64(i.total(now, cpus)))
		processors.Gauge(processor).Float(share)
	}
}

func cpuTime() (used time.Duration, ok bool) {
	var usage syscall.Rusage
	err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()), err == nil
}
