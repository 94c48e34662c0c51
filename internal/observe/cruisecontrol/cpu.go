package cruisecontrol

import (
	"fmt"
	"io/fs"
	"path"
	"strings"
	"syscall"
	"time"
)

func cpuTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // only fails for invalid arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// cpuLimit returns how many of the machine's CPUs the control groups let this process use.
// GOMAXPROCS won't do, because it rounds up, to at least 2.
func cpuLimit(root fs.FS, machine int) float64 {
	read := func(name ...string) string {
		data, _ := fs.ReadFile(root, path.Join(name...)) // without the file, there is no limit
		return strings.TrimSpace(string(data))
	}
	const groups = "sys/fs/cgroup"
	limits := []string{read(groups, "cpu.max"), read(groups, "cpu/cpu.cfs_quota_us") + " " + read(groups, "cpu/cpu.cfs_period_us")}
	for group, ok := strings.CutPrefix(read("proc/self/cgroup"), "0::"); ok && len(group) > 1; group = path.Dir(group) {
		limits = append(limits, read(groups, group, "cpu.max"))
	}
	cpus := float64(machine)
	for _, text := range limits {
		var quota, period float64
		if _, err := fmt.Sscan(text, &quota, &period); err == nil && quota > 0 {
			cpus = min(cpus, quota/period)
		}
	}
	return cpus
}
