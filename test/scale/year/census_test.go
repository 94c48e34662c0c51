//go:build integration

package year

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// figures are measurements by name. Less is better for all of them.
type figures map[string]float64

func (f figures) names() []string { return slices.Sorted(maps.Keys(f)) }

func (f figures) String() string {
	var parts []string
	for _, name := range f.names() {
		parts = append(parts, fmt.Sprintf("%.0f %s", f[name], name))
	}
	return strings.Join(parts, ", ")
}

// nodeCode is in the names of the nodes' functions, and not in those of the clients.
const nodeCode = "highwater/internal/"

// census counts what depends only on the live topics and clients.
func (s *site) census() figures {
	f := figures{}
	for _, c := range s.clusters() {
		series := c.series()
		f["goroutines"] += float64(c.goroutines())
		f["fetch sessions"] += sum(s.t, series, fetchSessions)
		f["series of live things"] += float64(len(slices.DeleteFunc(series, isOfRequest)))
	}
	return f
}

// isOfRequest reports whether a series appears with the first request of its type, and then stays.
func isOfRequest(series string) bool { return strings.Contains(series, `request="`) }

const heapFigure = "kB of heap"

// fullCensus adds what is kept for a while. The site must be the only one in the process.
func (s *site) fullCensus() figures {
	f := s.census()
	for _, c := range s.clusters() {
		f["series"] += float64(len(c.series()))
		f["known clients"] += sum(s.t, c.series(), "highwater_known_clients")
		f["files"] += float64(len(c.files()))
	}
	groups, err := s.admin.ListGroups(s.t.Context())
	must(s.t, err)
	transactions, err := s.admin.ListTransactions(s.t.Context(), nil, nil)
	must(s.t, err)
	f["descriptors"], f["groups"], f["transactional ids"] = float64(descriptors(s.t)), float64(len(groups)), float64(len(transactions))
	if *days > heapSettled {
		f[heapFigure] = nodesHeap() / 1000
	}
	return f
}

// goroutines also counts those without a label that run a node's code. A timer starts such ones.
func (c *cluster) goroutines() (n int) {
	_, stacks, _ := strings.Cut(profile(c.t, "goroutine", 1), "\n")
	for stack := range strings.SplitSeq(stacks, "\n\n") {
		unlabelled := !strings.Contains(stack, "# labels:")
		if strings.Contains(stack, `"cluster":"`+c.name+`"`) || (unlabelled && strings.Contains(stack, nodeCode)) {
			count, err := strconv.Atoi(strings.Fields(stack)[0])
			must(c.t, err)
			n += count
		}
	}
	return n
}

func profile(t *testing.T, name string, debug int) string {
	var b bytes.Buffer
	must(t, pprof.Lookup(name).WriteTo(&b, debug))
	return b.String()
}

// series returns the lines of all nodes' metrics.
func (c *cluster) series() (lines []string) {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for _, m := range c.members {
		resp, err := client.Get("http://" + m.HTTPAddr() + "/metrics")
		must(c.t, err)
		body, err := io.ReadAll(resp.Body)
		must(c.t, errors.Join(err, resp.Body.Close()))
		for line := range strings.Lines(string(body)) {
			if !strings.HasPrefix(line, "#") {
				lines = append(lines, line)
			}
		}
	}
	return lines
}

const fetchSessions = "kafka_server_fetchsessioncache_numincrementalfetchsessions"

// sum adds the values of a metric without labels.
func sum(t *testing.T, series []string, name string) (total float64) {
	found := false
	for _, line := range series {
		if text, ok := strings.CutPrefix(line, name+" "); ok {
			value, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
			must(t, err)
			total, found = total+value, true
		}
	}
	if !found {
		t.Fatalf("there is no metric %s", name)
	}
	return total
}

// isKeptForEver reports whether a file is of a topic that gets a segment each week, and loses none.
func isKeptForEver(path string) bool {
	return strings.Contains(path, "/"+archive+"-0/") || strings.Contains(path, "/__remote_log_metadata-")
}

func (s *site) replicasKeptForEver() (n int) {
	for _, c := range s.clusters() {
		logs, err := filepath.Glob(filepath.Join(c.dir, "*", "*"))
		must(s.t, err)
		n += len(slices.DeleteFunc(logs, func(dir string) bool { return !isKeptForEver(dir + "/") }))
	}
	return n
}

// descriptors counts those of the whole process, apart from those of files that are kept for ever.
func descriptors(t *testing.T) (n int) {
	entries, err := os.ReadDir("/proc/self/fd")
	must(t, err)
	for _, e := range entries {
		if target, err := os.Readlink("/proc/self/fd/" + e.Name()); err == nil && !isKeptForEver(target) {
			n++
		}
	}
	return n
}

// files lists the files and directories, apart from those of the topics that are kept for ever.
func (c *cluster) files() (paths []string) {
	must(c.t, filepath.WalkDir(c.dir, func(path string, e fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil:
			return err
		case isKeptForEver(path):
			return nil
		}
		paths = append(paths, path)
		return nil
	}))
	return paths
}

// nodesHeap estimates from the heap profile how many live bytes the nodes have allocated.
func nodesHeap() (size float64) {
	runtime.GC() // the first one only moves the contents of pools aside
	runtime.GC()
	var records []runtime.MemProfileRecord
	n, complete := runtime.MemProfile(nil, false)
	for !complete {
		records = make([]runtime.MemProfileRecord, 2*n)
		n, complete = runtime.MemProfile(records, false)
	}
	for _, r := range records[:n] {
		if slices.ContainsFunc(r.Stack(), func(pc uintptr) bool { return strings.Contains(runtime.FuncForPC(pc).Name(), nodeCode) }) {
			objectSize := float64(r.AllocBytes) / float64(r.AllocObjects)
			chance := 1 - math.Exp(-objectSize/float64(runtime.MemProfileRate))
			size += float64(r.InUseBytes()) / chance
		}
	}
	return size
}

// saveProfiles writes what is behind the figures, if the flag -profiles asks for that.
func (s *site) saveProfiles(suffix string) {
	if *profiles == "" {
		return
	}
	texts := map[string]string{"heap": profile(s.t, "heap", 0), "goroutines": profile(s.t, "goroutine", 1)}
	for _, c := range s.clusters() {
		texts["series"] += strings.Join(c.series(), "")
		texts["files"] += strings.Join(c.files(), "\n") + "\n"
	}
	for name, text := range texts {
		must(s.t, os.WriteFile(filepath.Join(*profiles, name+"-"+suffix), []byte(text), 0o644))
	}
}
