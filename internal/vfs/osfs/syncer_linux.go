package osfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/internal/vfs"
)

// syncingDisks contains the file systems whose syncfs(2) is known to wait for the disk and to
// report failed writes. A stacked file system such as overlayfs doesn't report errors of the one
// below it.
var syncingDisks = map[int64]bool{unix.EXT4_SUPER_MAGIC: true, unix.XFS_SUPER_MAGIC: true, unix.BTRFS_SUPER_MAGIC: true, unix.TMPFS_MAGIC: true}

// syncer keeps a directory open because syncfs reports only writes that failed after its descriptor
// was opened.
type syncer struct {
	dir  *os.File
	path string // absolute, without symbolic links
	// mountsRead is when the mounts were last found harmless. Reading them can take milliseconds.
	mountsRead atomic.Pointer[time.Time]
}

// OpenSyncer returns a Syncer that syncs the disk of a directory with syncfs(2).
func (f *FS) OpenSyncer(dir string) (vfs.Syncer, error) {
	if !reportsErrors() {
		return nil, fmt.Errorf("before Linux 5.8, syncfs doesn't report failed writes: %w", errors.ErrUnsupported)
	}
	path, err := filepath.Abs(f.path(dir))
	if err == nil {
		path, err = filepath.EvalSymlinks(path)
	}
	if err != nil {
		return nil, err
	}
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return nil, &fs.PathError{Op: "statfs", Path: path, Err: err}
	}
	if kind := int64(st.Type); !syncingDisks[kind] { //nolint:unconvert // the type differs between systems
		return nil, fmt.Errorf("syncfs of a file system of type %#x: %w", kind, errors.ErrUnsupported)
	}
	d, err := openFile(path, os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	return &syncer{dir: d, path: path}, nil
}

// SyncAll syncs the file system. It returns an error if another file system is mounted below the
// directory because that one wouldn't be synced.
func (s *syncer) SyncAll() error {
	if last := s.mountsRead.Load(); last == nil || time.Since(*last) > time.Second {
		mounts, err := os.ReadFile("/proc/self/mountinfo")
		if err != nil {
			return fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
		}
		if m := mountBelow(string(mounts), s.path); m != "" {
			return fmt.Errorf("%s is another file system: %w", m, errors.ErrUnsupported)
		}
		s.mountsRead.Store(new(time.Now()))
	}
	_, err := retry(func() (int, error) { return 0, unix.Syncfs(int(s.dir.Fd())) })
	switch {
	case err == nil:
		return nil
	case errors.Is(err, unix.ENOSYS) || errors.Is(err, unix.EPERM): // a seccomp filter forbids it
		return fmt.Errorf("syncfs: %w: %w", errors.ErrUnsupported, err)
	}
	return &fs.PathError{Op: "syncfs", Path: s.path, Err: err}
}

// BootID returns the kernel's id of this boot.
func (s *syncer) BootID() string { return readKernelFile("/proc/sys/kernel/random/boot_id") }

// readKernelFile returns the content of a file, or "" unless it comes from the kernel. LXC and
// systemd-nspawn cover the boot id with a new one at each start of a container, although the page
// cache stays.
func readKernelFile(name string) string {
	var st unix.Statfs_t
	if err := unix.Statfs(name, &st); err != nil || st.Type != unix.PROC_SUPER_MAGIC {
		return ""
	}
	content, _ := os.ReadFile(name) // a sandbox may forbid that
	return string(content)
}

// backlogKB is how much unwritten data a quick SyncAll may meet: some tens of milliseconds for an
// SSD.
const backlogKB = 16 << 10

// Backlogged reports whether SyncAll may have much to write. Linux gives that figure only for the
// whole machine.
func (s *syncer) Backlogged() bool {
	meminfo, err := New("").ReadFile("/proc/meminfo", 1<<20)
	return err != nil || backlogged(string(meminfo))
}

func backlogged(meminfo string) bool {
	total := 0
	for _, key := range []string{"\nDirty:", "\nWriteback:"} {
		_, rest, _ := strings.Cut(meminfo, key)
		value, _, _ := strings.Cut(rest, "kB")
		kb, err := strconv.Atoi(strings.TrimSpace(value))
		if err != nil {
			return true
		}
		total += kb
	}
	return total > backlogKB
}

func (s *syncer) Close() error { return s.dir.Close() }

// mountBelow returns the first mount point below a directory or "". mountinfo is in the format of
// proc_pid_mountinfo(5).
func mountBelow(mountinfo, dir string) string {
	for line := range strings.Lines(mountinfo) {
		fields := strings.Fields(line)
		if len(fields) < 5 {
			continue
		}
		if m := unescape(fields[4]); strings.HasPrefix(m, strings.TrimSuffix(dir, "/")+"/") && m != dir {
			return m
		}
	}
	return ""
}

// unescape decodes the escape sequences of mountinfo for blanks and backslashes, such as \040.
func unescape(s string) string {
	var out strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] == '\\' && i+4 <= len(s) {
			if n, err := strconv.ParseUint(s[i+1:i+4], 8, 8); err == nil {
				out.WriteByte(byte(n))
				i += 3
				continue
			}
		}
		out.WriteByte(s[i])
	}
	return out.String()
}

// reportsErrors reports whether this kernel's syncfs returns write errors, which it does since 5.8.
func reportsErrors() bool {
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		return false
	}
	return atLeast58(unix.ByteSliceToString(u.Release[:]))
}

func atLeast58(release string) bool {
	var major, minor int
	if n, _ := fmt.Sscanf(release, "%d.%d", &major, &minor); n < 2 {
		return false
	}
	return major > 5 || (major == 5 && minor >= 8)
}
