package bundle

// This file has the parts that come from the node's machine.

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/highwater/highwater/internal/log/logfile"
)

const (
	logBytes        = 4 << 20 // of the end of each log file
	checkpointBytes = 4 << 20 // enough for the offsets of 100,000 partitions
)

// checkpointNames lists the only files of the data directories that are read. Those that end in
// .checkpoint are not among them: they are snapshots of the metadata, with passwords.
var checkpointNames = []string{
	"meta.properties", ".kafka_cleanshutdown", "recovery-point-offset-checkpoint", "replication-offset-checkpoint",
	"log-start-offset-checkpoint", "cleaner-offset-checkpoint", "leader-epoch-checkpoint", "partition.metadata", "quorum-state",
}

// systemFiles describe Linux. Those that don't exist are left out.
var systemFiles = []string{
	"/etc/os-release", "/proc/version", "/proc/uptime", "/proc/loadavg", "/proc/meminfo", "/proc/pressure/cpu", "/proc/pressure/io",
	"/proc/pressure/memory", "/proc/diskstats", "/proc/mounts", "/proc/net/sockstat", "/proc/sys/fs/file-nr", "/proc/sys/net/core/somaxconn",
	"/proc/sys/vm/dirty_ratio", "/proc/sys/vm/dirty_background_ratio", "/proc/sys/vm/swappiness", "/sys/fs/cgroup/cpu.max",
	"/sys/fs/cgroup/cpu.stat", "/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory.events",
}

func (c *collector) writeSystem(_ context.Context, w io.Writer) error {
	host, _ := os.Hostname() // "" says enough
	fmt.Fprintf(w, "host %s, %s/%s, %d CPUs, built with %s\nlocal time %s\n", host, runtime.GOOS, runtime.GOARCH, runtime.NumCPU(), runtime.Version(),
		time.Now().Format(time.RFC3339))
	for _, path := range systemFiles {
		if text, err := os.ReadFile(path); err == nil {
			fmt.Fprintf(w, "\n==> %s\n%s", path, text)
		}
	}
	return nil
}

func (c *collector) dirs() []string {
	if slices.Contains(c.node.LogDirs, c.node.MetadataLogDir) {
		return c.node.LogDirs
	}
	return append([]string{c.node.MetadataLogDir}, c.node.LogDirs...)
}

func (c *collector) writeDisks(_ context.Context, w io.Writer) error {
	var errs []error
	for _, dir := range c.dirs() {
		var s syscall.Statfs_t
		if err := syscall.Statfs(dir, &s); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", dir, err))
			continue
		}
		block := uint64(s.Bsize)
		fmt.Fprintf(w, "%s: %d of %d MB and %d of %d inodes are free\n", dir, s.Bavail*block>>20, s.Blocks*block>>20, s.Ffree, s.Files)
	}
	return errors.Join(errs...)
}

// walk visits everything in the data directories. It goes on after an error, and returns the first.
// A file that vanishes is no error, since the node may be running.
func (c *collector) walk(ctx context.Context, visit func(path string, d fs.DirEntry) error) (first error) {
	for _, dir := range withLinkedPartitions(c.dirs()) {
		root := filepath.Clean(dir) + string(filepath.Separator) // follows a link to the directory
		err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.Name() == "lost+found" && d.IsDir() {
				return fs.SkipDir
			}
			if err == nil {
				err = visit(path, d)
			}
			if errors.Is(err, errFull) {
				return err
			}
			if path == root || !errors.Is(err, fs.ErrNotExist) {
				first = cmp.Or(first, err)
			}
			return ctx.Err()
		})
		if err != nil {
			return err
		}
	}
	return first
}

// withLinkedPartitions adds the partitions that are symbolic links, which WalkDir doesn't enter.
func withLinkedPartitions(dirs []string) (all []string) {
	for _, dir := range dirs {
		all = append(all, dir)
		entries, _ := os.ReadDir(dir) // the walk reports the error
		for _, e := range entries {
			if logfile.IsPartitionLink(e) {
				all = append(all, filepath.Join(dir, e.Name()))
			}
		}
	}
	return all
}

func (c *collector) writeListing(ctx context.Context, w io.Writer) error {
	return c.walk(ctx, func(path string, d fs.DirEntry) error {
		info, err := d.Info()
		if err == nil {
			_, err = fmt.Fprintf(w, "%s %12d %s %s\n", info.Mode(), info.Size(), info.ModTime().UTC().Format(time.RFC3339), path)
		}
		return err
	})
}

func (c *collector) writeCheckpoints(ctx context.Context, w io.Writer) error {
	return c.walk(ctx, func(path string, d fs.DirEntry) error {
		if !d.Type().IsRegular() || !slices.Contains(checkpointNames, d.Name()) {
			return nil
		}
		text, cut, err := readEnd(path, checkpointBytes)
		if err == nil && cut {
			err = fmt.Errorf("%s has more than %d MB", path, checkpointBytes>>20)
		}
		if err == nil {
			_, err = fmt.Fprintf(w, "==> %s\n%s\n", path, text)
		}
		return err
	})
}

// logParts returns the ends of the files that may hold the node's log.
func (c *collector) logParts() (parts []part) {
	paths := slices.Clone(c.logs)
	likely := []string{filepath.Join(cmp.Or(os.Getenv("LOG_DIR"), "logs"), "kafkaServer.out")} // from -daemon
	if c.logFile != "" {
		paths, likely = append(paths, c.logFile), append(likely, c.logFile+".1")
	}
	for _, path := range likely {
		if _, err := os.Lstat(path); err == nil {
			paths = append(paths, path)
		}
	}
	for i, path := range paths {
		if slices.Index(paths, path) < i {
			continue
		}
		name := "logs/" + filepath.Base(path)
		if slices.ContainsFunc(parts, func(p part) bool { return p.name == name }) {
			name = fmt.Sprintf("%s-%d", name, i)
		}
		parts = append(parts, part{name: name, write: func(_ context.Context, w io.Writer) error { return writeLog(w, path) }})
	}
	if parts == nil {
		return []part{{name: "logs", write: func(context.Context, io.Writer) error {
			return errors.New("the node has no highwater.server.log.file; save the output of journalctl or kubectl logs, and name it with --log")
		}}}
	}
	return parts
}

func writeLog(w io.Writer, path string) error {
	if name := filepath.Base(path); segmentName.MatchString(name) {
		return fmt.Errorf("%s belongs to a partition, and may have records", name)
	}
	text, cut, err := readEnd(path, logBytes)
	if err != nil {
		return err
	}
	if cut {
		_, text, _ = bytes.Cut(text, []byte("\n")) // the scrubber would not recognize half of a secret
		fmt.Fprintf(w, "(only the last %d MB)\n", logBytes>>20)
	}
	_, err = w.Write(text)
	return err
}

// segmentName matches Kafka's names for segments, indexes and snapshots.
var segmentName = regexp.MustCompile(`^\d{20}[-.]|\.checkpoint$`)

// readEnd returns at most the last limit bytes of a file.
func readEnd(path string, limit int64) (text []byte, cut bool, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, false, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, false, err
	}
	if !info.Mode().IsRegular() {
		return nil, false, fmt.Errorf("%s is not a regular file", path)
	}
	text, err = io.ReadAll(io.NewSectionReader(f, max(info.Size()-limit, 0), limit))
	return text, info.Size() > limit, err
}
