package server

import (
	"testing"
	"testing/fstest"
)

func TestMemorySize(t *testing.T) {
	root := fstest.MapFS{}
	f := func(name, text string, want int64) {
		t.Helper()
		root[name] = &fstest.MapFile{Data: []byte(text)}
		if got := memorySize(root); got != want {
			t.Errorf("with %s: %d, want %d", name, got, want)
		}
	}
	f("sys/fs/cgroup/memory.max", "max\n", 0)
	f("proc/meminfo", "MemTotal:        8388608 kB\nMemFree: 1 kB\n", 8<<30)
	f("proc/self/cgroup", "0::/system.slice/highwater.service\n", 8<<30)
	f("sys/fs/cgroup/system.slice/memory.max", "2147483648\n", 2<<30)
	f("sys/fs/cgroup/memory.max", "268435456\n", 256<<20)
}
