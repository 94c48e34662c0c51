package server

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"
)

// MemorySize returns the size of the machine's memory in bytes, or the limit of this process's
// control group if that is lower. It returns 0 on systems other than Linux.
func MemorySize() int64 { return memorySize(os.DirFS("/")) }

func memorySize(root fs.FS) int64 {
	read := func(name string) string {
		b, _ := fs.ReadFile(root, name) // a missing file sets no limit
		return string(b)
	}
	var size int64
	if _, err := fmt.Sscanf(read("proc/meminfo"), "MemTotal: %d kB", &size); err != nil {
		return 0
	}
	size <<= 10
	limits := []string{"memory.max", "memory/memory.limit_in_bytes"} // cgroup versions 2 and 1
	if group, ok := strings.CutPrefix(strings.TrimSpace(read("proc/self/cgroup")), "0::"); ok {
		for ; len(group) > 1; group = path.Dir(group) {
			limits = append(limits, group+"/memory.max")
		}
	}
	for _, name := range limits {
		var limit int64
		if _, err := fmt.Sscan(read(path.Join("sys/fs/cgroup", name)), &limit); err == nil {
			size = min(size, limit)
		}
	}
	return size
}
