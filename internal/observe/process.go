package observe

import (
	"os"
	"runtime/metrics"
	"strconv"
	"strings"
	"syscall"
	"time"
)

var started = time.Now()

// Process writes the metrics of this process under the names of Prometheus' client libraries, and
// its disk traffic as MBeans of server. It omits the values that the system doesn't provide.
func (w *Writer) Process(server Beans) {
	w.Gauge("process_start_time_seconds", "Unix time at which the process started.").Int(started.Unix())
	if used, ok := cpuTime(); ok {
		w.Counter("process_cpu_seconds_total", "User and system CPU time.").Float(used.Seconds())
	}
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) == nil {
		w.Gauge("process_max_fds", "Limit for open file descriptors.").Float(float64(limit.Cur))
	}
	if n, ok := openFiles(); ok {
		w.Gauge("process_open_fds", "Open file descriptors.").Int(n)
	}
	fromProc(w.Gauge("process_resident_memory_bytes", "Resident memory."), "status", "VmRSS", 1024)
	server.DiskTraffic()
	fromRuntime(w.Gauge("go_goroutines", "Goroutines that exist."), "/sched/goroutines:goroutines")
	fromRuntime(w.Gauge("go_memstats_heap_alloc_bytes", "Size of the objects on the heap."), "/memory/classes/heap/objects:bytes")
	fromRuntime(w.Counter("go_gc_cycles_total_gc_cycles_total", "Completed garbage collections."), "/gc/cycles/total:gc-cycles")
}

// DiskTraffic writes the reads and writes of this process, if the system counts them.
func (b Beans) DiskTraffic() {
	for _, key := range []string{"read_bytes", "write_bytes", "cancelled_write_bytes", "rchar", "wchar", "syscr", "syscw"} {
		fromProc(b.Gauge("linux-disk-"+strings.ReplaceAll(key, "_", "-")), "io", key, 1)
	}
}

func openFiles() (int64, bool) {
	const dir = "/proc/self/fd"
	if info, err := os.Stat(dir); err == nil && info.Size() > 0 { // since Linux 6.2
		return info.Size(), true
	}
	entries, err := os.ReadDir(dir)
	return int64(len(entries)), err == nil
}

// fromProc writes the number from the line "key: number" of a file in /proc/self.
func fromProc(f *Family, file, key string, unit int64) {
	text, _ := os.ReadFile("/proc/self/" + file) // without the file, there is no sample
	for line := range strings.Lines(string(text)) {
		if words := strings.Fields(line); len(words) >= 2 && words[0] == key+":" {
			if n, err := strconv.ParseInt(words[1], 10, 64); err == nil {
				f.Int(n * unit)
			}
		}
	}
}

func fromRuntime(f *Family, name string) {
	sample := []metrics.Sample{{Name: name}}
	metrics.Read(sample)
	if sample[0].Value.Kind() == metrics.KindUint64 {
		f.Int(int64(sample[0].Value.Uint64()))
	}
}
