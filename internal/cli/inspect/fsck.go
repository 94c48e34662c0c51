package inspect

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/maintenance/fsck"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/tiered/aiven"
	"github.com/highwater/highwater/internal/tiered/storeconf"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// fsckAbout is the tool's description in its help.
const fsckAbout = `usage: highwater fsck [OPTION…] DIR…
Checks log directories of Kafka or Highwater, or directories of single partitions: every file, checksum and cross-reference.
For each finding, it reports how Kafka would handle it at the next start, and where Highwater differs. It changes nothing.
Exit status: 0 if no finding would lose data or prevent Kafka from starting, 1 if there is one, 2 if the check could not run.

  highwater fsck --config /etc/highwater/server.properties
`

// RunFsck checks directories without changing them. It returns 0 if everything is in order, 1 if
// there are errors or a directory is missing, and 2 if the check couldn't run.
func RunFsck(e *tool.Env) int {
	var o tool.Options
	configFile := o.Value("config", "server.properties", "Check the log.dirs, metadata.log.dir and node.id of this configuration file.")
	remote := o.Flag("remote", "With --config: compare the objects in tiered storage with this node's partitions of __remote_log_metadata.")
	asJSON := o.Flag("json", "Print one JSON object.")
	force := o.Flag("force", "Also check directories that a running broker has open. Findings may then be about files that are changing.")
	shallow := o.Flag("shallow", "Only verify the checksums of batches, not their contents.")
	quiet := o.Flag("quiet", "Omit notes.")
	verbose := o.Flag("verbose", "Also print a line for each partition.")
	workers := o.Value("threads", "Integer: number", "Number of partitions to check at the same time; the default is one per CPU.")
	help := o.Flag("help", "Print usage information.")
	p, err := o.Parse(e.Args)
	fail := func(err error) int {
		e.Errorf("highwater fsck: %v", err)
		return 2
	}
	if err != nil {
		e.Errorf("highwater fsck: %v", err)
		o.PrintHelp(e.Stderr)
		return 2
	}
	if p.Has(help) || (len(p.Rest) == 0 && !p.Has(configFile)) {
		e.Errorf("%s", fsckAbout)
		o.PrintHelp(e.Stderr)
		if p.Has(help) {
			return 0
		}
		return 2
	}
	c := &fsck.Check{FS: osfs.New(""), Workers: runtime.GOMAXPROCS(0), Deep: !p.Has(shallow), NodeID: kafka.NoBroker, Locked: map[string]bool{}}
	if n, ok, err := p.Int(workers); err != nil || (ok && n < 1) {
		return fail(fmt.Errorf("--threads must be greater than 0"))
	} else if ok {
		c.Workers = n
	}
	paths := p.Rest
	if p.Has(configFile) {
		file, err := p.Get(configFile)
		if err == nil {
			paths, err = fsckConfigure(c, file, paths)
		}
		if err == nil && p.Has(remote) {
			c.Store, err = fsckStore(file)
		}
		if err != nil {
			return fail(err)
		}
	}
	if p.Has(remote) && c.Store == nil {
		return fail(errors.New("--remote needs --config with the file of a broker that has remote.log.storage.system.enable=true"))
	}
	missing := 0
	if p.Has(configFile) { // if one disk is not mounted, still check the others
		paths = slices.DeleteFunc(paths, func(path string) bool {
			_, err := os.Stat(path)
			if err != nil {
				missing++
				e.Errorf("highwater fsck: %v: is it mounted? Checking the other directories.", err)
			}
			return err != nil
		})
		c.Complete = missing == 0
	}
	if c.Paths, err = fsckPaths(paths); err != nil {
		return fail(err)
	}
	if len(c.Paths) == 0 {
		return fail(errors.New("no directories to check"))
	}
	for _, path := range c.Paths {
		// The lock file is in the log directory, even if the arguments name only a partition's
		// directory.
		for _, dir := range []string{path, filepath.Dir(path)} {
			if pid, held, _ := tool.LockHolder(dir + "/" + logfile.LockFile); held { // the check only reads
				holder := "another process"
				if pid > 0 {
					holder = fmt.Sprint("process ", pid)
				}
				if !p.Has(force) {
					return fail(fmt.Errorf("%s has %s open: stop the broker first, or use --force to check anyway, although findings may then be about files that are changing", holder, dir))
				}
				c.Live, c.Locked[path] = true, true
			}
		}
	}
	stop := fsckProgress(e, c)
	r, err := c.Run()
	stop()
	if err != nil {
		return fail(err)
	}
	if p.Has(asJSON) {
		if err := r.WriteJSON(e.Stdout); err != nil {
			return fail(err)
		}
	} else {
		least := fsck.Note
		if p.Has(quiet) {
			least = fsck.Warning
		}
		r.WriteText(e.Stdout, least, p.Has(verbose))
	}
	if r.Errors > 0 || missing > 0 {
		return 1
	}
	return 0
}

// fsckConfigure reads the check's settings from server.properties. It also accepts a file with
// which a node wouldn't start.
func fsckConfigure(c *fsck.Check, file string, paths []string) ([]string, error) {
	p, err := tool.LoadProperties(file)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", file, err)
	}
	tool.KeepKafkaDirs(p)
	props := p.Map()
	for k, v := range props {
		props[k] = strings.TrimSpace(v)
	}
	dirs := props["log.dirs"]
	if dirs == "" {
		dirs = props["log.dir"]
	}
	if dirs == "" {
		dirs = "/tmp/kafka-logs" // Kafka's default
	}
	for _, d := range strings.Split(dirs, ",") {
		d = strings.TrimSpace(d)
		if d != "" {
			paths = append(paths, d)
		}
	}
	c.MetadataDir = props["metadata.log.dir"]
	if c.MetadataDir == "" && props["process.roles"] != "" {
		c.MetadataDir = strings.TrimSpace(strings.Split(dirs, ",")[0])
	}
	if c.MetadataDir != "" {
		paths = append(paths, c.MetadataDir)
		if c.MetadataDir, err = filepath.Abs(c.MetadataDir); err != nil {
			return nil, err
		}
	}
	for _, key := range []string{"node.id", "broker.id"} {
		if id, err := strconv.ParseInt(props[key], 10, 32); err == nil && id >= 0 && c.NodeID == kafka.NoBroker {
			c.NodeID = kafka.BrokerID(id)
		}
	}
	if strings.Contains(props["process.roles"], "controller") {
		id, _, static := strings.Cut(props["controller.quorum.voters"], "@")
		c.OnlyController = (static && !strings.Contains(props["controller.quorum.voters"], ",") && id == fmt.Sprint(c.NodeID)) ||
			(!static && raftloop.FirstVoters(c.FS, c.MetadataDir).Only(c.NodeID))
	}
	c.CleanupPolicy = props["log.cleanup.policy"]
	if c.CleanupPolicy == "" {
		c.CleanupPolicy = "delete" // Kafka's default
	}
	c.NoCleaner = strings.EqualFold(strings.TrimSpace(props["log.cleaner.enable"]), "false")
	c.Complete = true
	return paths, nil
}

// fsckStore returns the remote store of a node, or nil if it has none.
func fsckStore(file string) (*aiven.Store, error) {
	cfg, err := tool.LoadBroker(file)
	if err != nil {
		return nil, err
	}
	return storeconf.OpenObjects(cfg)
}

// fsckPaths returns the absolute paths of directories, without duplicates.
func fsckPaths(paths []string) ([]string, error) {
	var out []string
	for _, p := range paths {
		abs, err := filepath.Abs(p)
		if err != nil {
			return nil, err
		}
		st, err := os.Stat(abs)
		switch {
		case err != nil:
			return nil, err
		case !st.IsDir():
			return nil, fmt.Errorf("%s is not a directory: specify a log directory or a partition's directory", abs)
		}
		if !slices.Contains(out, abs) {
			out = append(out, abs)
		}
	}
	return out, nil
}

// fsckProgress prints the progress of a long check to standard error every two seconds until the
// returned function is called.
func fsckProgress(e *tool.Env, c *fsck.Check) (stop func()) {
	quit, done := make(chan struct{}), make(chan struct{})
	go func() { // ends when stop is called
		defer close(done)
		t := time.NewTicker(2 * time.Second)
		defer t.Stop()
		begin := time.Now()
		for {
			select {
			case <-quit:
				return
			case <-t.C:
				p := c.Progress()
				e.Errorf("%d of %d partitions, %d MB of segments, %.0f MB/s", p.Partitions, p.Total, p.Bytes>>20, float64(p.Bytes)/(1<<20)/time.Since(begin).Seconds())
			}
		}
	}()
	return func() {
		close(quit)
		<-done
	}
}
