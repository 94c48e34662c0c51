//go:build system

package chaos

// Each node of TestHistory has a disk of its own: ext4 in a sparse image file. The faults in this
// file affect only that disk, and each fails the test unless it had an effect on the node.

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

const (
	diskSize = 2 << 30
	// The ioctl EXT4_IOC_SHUTDOWN, and its flag that drops all unwritten data and journal entries.
	ext4Shutdown, ext4NoLogFlush = 0x8004587d, 2
)

// diskKinds lists the faults of disks.
var diskKinds = []faultKind{
	{"power cut", 1, (*scene).powerCut},
	{"full disk", 1, (*scene).fullDisk},
	{"slow disk", 1, (*scene).slowDisk},
}

// newDisks returns a home for a cluster of three, with a disk mounted at each log directory.
func newDisks(t *testing.T) string {
	t.Helper()
	home := t.TempDir()
	for _, id := range []string{"1", "2", "3"} {
		newDisk(t, filepath.Join(home, id, "data"), diskSize)
	}
	return home
}

func newDisk(t *testing.T, dir string, size int64) {
	t.Helper()
	if *modelled {
		newVolume(t, dir, size)
		return
	}
	sh(t, "mkdir", "-p", dir)
	sh(t, "truncate", fmt.Sprint("--size=", size), dir+".img")
	sh(t, "mkfs.ext4", "-q", "-m", "0", "-E", "lazy_journal_init=1", dir+".img")
	mountDisk(t, dir)
	t.Cleanup(func() { sh(t, "umount", dir) })
	sh(t, "rmdir", filepath.Join(dir, "lost+found")) // Kafka would take it for a partition
}

// mountDisk mounts the disk of a log directory. inNetwork gives the test its own mount namespace,
// so the kernel releases the mount and the loop device even if the test is killed.
func mountDisk(t *testing.T, dir string) {
	t.Helper()
	sh(t, "mount", "-o", "loop,noatime,noinit_itable", dir+".img", dir)
}

func (s *scene) remount(dir string) {
	s.t.Helper()
	if v := volumes[dir]; v != nil {
		s.must(v.Remount())
		return
	}
	sh(s.t, "umount", dir)
	mountDisk(s.t, dir)
}

// ownDisk ends the test unless the node's log directory is one of the small disks of newDisks.
func (s *scene) ownDisk(n peer.Node) {
	s.t.Helper()
	var data, home unix.Stat_t
	s.must(errors.Join(unix.Stat(n.Data(), &data), unix.Stat(n.Home(), &home)))
	if data.Dev == home.Dev {
		s.t.Fatalf("no disk is mounted at %s", n.Data())
	}
}

// segments returns the paths of a node's segment files.
func (s *scene) segments(n peer.Node) []string {
	dir, err := filepath.EvalSymlinks(n.Data())
	s.must(err)
	files, err := filepath.Glob(filepath.Join(dir, "*", "*.log"))
	s.must(err)
	return files
}

// logBytes returns the size of a node's replicas of the clients' topics.
func (s *scene) logBytes(n peer.Node) (sum int64) {
	for _, name := range s.segments(n) {
		dir := filepath.Base(filepath.Dir(name))
		if info, err := os.Stat(name); err == nil && !strings.HasPrefix(dir, "__") && !strings.Contains(dir, ".") {
			sum += info.Size()
		}
	}
	return sum
}

// diskVictim returns a victim that has replicas. One that was replaced has none.
func (s *scene) diskVictim() (peer.Node, string) {
	if *together {
		s.balance()
	}
	return s.victim()
}

// powerCut makes a node fall silent and lose everything that hasn't reached its disk. If the kernel
// had just written all records, it cuts the power again.
func (s *scene) powerCut() string {
	for range 5 {
		// Records may be lost if the last member of an ISR loses power, so earlier faults must be
		// over.
		s.awaitInSync()
		n, who := s.diskVictim()
		s.ownDisk(n)
		size := s.logBytes(n)
		wait.Until(s.t, "new records on "+who, func() bool { return s.logBytes(n) != size })

		s.must(syscall.Kill(n.PID(), syscall.SIGSTOP))
		size = s.logBytes(n)
		dir, err := os.Open(n.Data())
		s.must(err)
		s.must(errors.Join(unix.IoctlSetPointerInt(int(dir.Fd()), ext4Shutdown, ext4NoLogFlush), dir.Close()))
		pause(s.upTo(2 * time.Second)) // a host without power doesn't close its connections
		s.must(n.Kill())
		s.remount(n.Data())
		lost := size - s.logBytes(n)
		s.restart(n)
		if lost > 0 {
			return fmt.Sprintf("%s, which lost %d bytes of records", who, lost)
		}
	}
	s.t.Fatal("five power cuts in a row lost no records")
	return ""
}

// filler is another program's file on a small disk.
type filler struct {
	t    *testing.T
	dir  string
	file *os.File
	size int64
}

// newFiller returns a file without a name. Its blocks are never written, so the image doesn't grow.
func newFiller(t *testing.T, dir string) *filler {
	t.Helper()
	file, err := os.OpenFile(dir, os.O_WRONLY|unix.O_TMPFILE, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = file.Close() }) // release may have closed it
	return &filler{t: t, dir: dir, file: file}
}

// takeAll takes all free space.
func (f *filler) takeAll() {
	for step := int64(diskSize); step >= 1024; {
		switch err := unix.Fallocate(int(f.file.Fd()), 0, f.size, step); {
		case errors.Is(err, unix.ENOSPC):
			step /= 2
		case err == nil:
			f.size += step
		case !errors.Is(err, unix.EINTR):
			f.t.Fatal(err)
		}
	}
}

func (f *filler) release() {
	if err := f.file.Close(); err != nil {
		f.t.Fatal(err)
	}
	sh(f.t, "sync", "-f", f.dir) // ext4 reuses the blocks only after a commit of its journal
}

// fullDisk keeps taking all free space of a node's disk, until some seconds after the node has
// noticed. Highwater must keep running, and go on by itself. Kafka is restarted.
func (s *scene) fullDisk() string {
	n, who := s.diskVictim()
	s.ownDisk(n)
	before := len(n.Output())
	said := func(text string) bool { return strings.Contains(strings.ToLower(n.Output()[before:]), text) }
	f := newFiller(s.t, n.Data())
	wait.Until(s.t, "a failed write of "+who, func() bool {
		f.takeAll()
		return said("log directory is full") || said(unix.ENOSPC.Error())
	})
	if n.Software() == peer.Kafka {
		pause(s.upTo(4 * time.Second))
		s.must(n.Kill())
		f.release()
		s.restart(n)
		return who + ", which was restarted"
	}
	for end := time.Now().Add(s.upTo(5 * time.Second)); time.Now().Before(end); pause(20 * time.Millisecond) {
		f.takeAll()
	}
	f.release()
	wait.Until(s.t, "room on "+who, func() bool {
		select {
		case <-n.Exited():
			s.t.Fatalf("%s ended on a full disk:\n%s", who, last(n.Output(), 4000))
		default:
		}
		return said("has room again")
	})
	if said("is offline") {
		s.t.Fatalf("%s took something offline on a full disk:\n%s", who, n.Output()[before:])
	}
	return who + ", which refused records and went on"
}

// slowDisk delays every read, write and sync of a node's segments by 10 ms to 1.28 s. It uses
// strace, because the page cache would hide a throttled device from the node.
func (s *scene) slowDisk() string {
	const calls = "write,writev,pwrite64,pwritev,pread64,sendfile,fsync,fdatasync,ftruncate"
	n, who := s.diskVictim()
	delay, trace := 10*time.Millisecond<<s.rng.IntN(8), filepath.Join(s.t.TempDir(), "trace")
	c := exec.CommandContext(s.t.Context(), "strace", "-f", "-qq", "-p", strconv.Itoa(n.PID()), "-o", trace, "-s", "0", "-e", "signal=none",
		"-e", "trace="+calls, "-e", fmt.Sprintf("inject=%s:delay_enter=%d", calls, delay.Microseconds()))
	for _, name := range s.segments(n) {
		c.Args = append(c.Args, "-P", name)
	}
	c.Stderr = os.Stderr
	s.must(c.Start())
	delayed := func() int {
		text, _ := os.ReadFile(trace) // strace may not have created it yet
		return bytes.Count(text, []byte("(DELAYED)"))
	}
	wait.Until(s.t, "a delayed disk call of "+who, func() bool { return delayed() > 0 })
	pause(2*time.Second + s.upTo(2*time.Second)) // long enough for a bypass
	s.must(c.Process.Signal(syscall.SIGTERM))
	_ = c.Wait() // strace detaches, and then ends with the signal
	if n.PID() == 0 {
		s.t.Fatalf("%s exited because of a slow disk", who)
	}
	return fmt.Sprintf("%s, with %d calls delayed by %v", who, delayed(), delay)
}
