package rig

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// Group is a control group of version 1 or 2, as a container has.
type Group struct {
	dirs   groupDirs
	keeper *keeper
}

// groupDirs has a group's directory for each controller. In version 2 they are the same.
type groupDirs struct {
	CPU, Tasks string
	Version    int
}

const cgroups = "/sys/fs/cgroup"

// NewGroup returns an empty group without limits.
func NewGroup() (*Group, error) {
	k, err := startKeeper("group")
	if err != nil {
		return nil, err
	}
	g := &Group{keeper: k}
	return g, k.ask(true, &g.dirs)
}

// Close kills the group's processes, and removes it.
func (g *Group) Close() error { return g.keeper.close() }

// Exec returns a prefix that runs a command in the group, as for peer.Place.
func (g *Group) Exec() []string {
	const enter = `echo $$ >"$1/cgroup.procs" && echo $$ >"$2/cgroup.procs" && shift 2 && exec "$@"`
	return []string{"sh", "-c", enter, "sh", g.dirs.CPU, g.dirs.Tasks}
}

// LimitCPU gives the group a quota, which it may use up at the start of each 100 ms.
func (g *Group) LimitCPU(cores float64) error {
	const period = 100_000 // µs; the kernel's default
	file := "/cpu.max"
	if g.dirs.Version == 1 {
		file = "/cpu.cfs_quota_us"
	}
	return set(g.dirs.CPU+file, int(cores*period))
}

// LimitTasks limits the threads of all its processes together.
func (g *Group) LimitTasks(n int) error { return set(g.dirs.Tasks+"/pids.max", n) }

// Tasks returns the number of threads in the group.
func (g *Group) Tasks() (int, error) {
	text, err := os.ReadFile(g.dirs.Tasks + "/pids.current")
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(text)))
}

// Kill sends SIGKILL to the group's processes.
func (g *Group) Kill() { killMembers(g.dirs.Tasks) }

func killMembers(dir string) {
	members, _ := os.ReadFile(dir + "/cgroup.procs") // a removed group has none
	for member := range strings.FieldsSeq(string(members)) {
		if pid, _ := strconv.Atoi(member); pid > 0 {
			syscall.Kill(pid, syscall.SIGKILL)
		}
	}
}

// keepGroup answers each request with the groupDirs.
func keepGroup(k *keeping) error {
	membership, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return err
	}
	dirs := placeGroup(string(membership), fmt.Sprint("highwater-rig-", os.Getpid()))
	if dirs.Version == 2 {
		if err := set(cgroups+"/cgroup.subtree_control", "+cpu +pids"); err != nil {
			return err
		}
	}
	for _, dir := range slices.Compact([]string{dirs.CPU, dirs.Tasks}) {
		if err := os.Mkdir(dir, 0o755); err != nil {
			return err
		}
		k.atEnd(func() error {
			return whileBusy("remove "+dir, func() error {
				killMembers(dir)
				return syscall.Rmdir(dir)
			})
		})
	}
	for {
		if err := k.requests.Decode(new(bool)); err != nil {
			return err
		}
		if err := k.answers.Encode(dirs); err != nil {
			return err
		}
	}
}

// placeGroup chooses the directories of a new group, given /proc/self/cgroup. In version 1 it stays
// below our own group and its limits. Version 2 allows that only for a group without processes.
func placeGroup(membership, name string) groupDirs {
	dirs := map[string]string{}
	for line := range strings.Lines(membership) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, own, _ := strings.Cut(rest, ":")
		for controller := range strings.SplitSeq(controllers, ",") {
			dirs[controller] = filepath.Join(cgroups, controllers, own, name)
		}
	}
	if dirs["cpu"] != "" && dirs["pids"] != "" {
		return groupDirs{CPU: dirs["cpu"], Tasks: dirs["pids"], Version: 1}
	}
	dir := filepath.Join(cgroups, name)
	return groupDirs{CPU: dir, Tasks: dir, Version: 2}
}
