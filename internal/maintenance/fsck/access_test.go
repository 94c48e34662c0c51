package fsck

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// realDirs unpacks the log directories one and two. two has the partition cut-0.
func realDirs(t *testing.T) string { return fixture.Unpack(t, "highwater-af207874") }

func checkRealDirs(t *testing.T, disk vfs.FS) *Report {
	t.Helper()
	r, err := (&Check{FS: disk, Paths: []string{"one", "two"}, Workers: 2, NodeID: 7}).Run()
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestLinks(t *testing.T) {
	root := realDirs(t)
	disk, link, target := osfs.New(root), filepath.Join(root, "two/cut-0"), filepath.Join(root, "large")
	before := textOf(checkRealDirs(t, disk), Note)
	if err := errors.Join(os.Rename(link, target), os.Symlink(target, link)); err != nil {
		t.Fatal(err)
	}
	if after := textOf(checkRealDirs(t, disk), Note); after != before {
		t.Errorf("with a link:\n%s\nwithout:\n%s", after, before)
	}

	if err := errors.Join(os.RemoveAll(target), os.Symlink(t.TempDir(), filepath.Join(root, "two/backups"))); err != nil {
		t.Fatal(err)
	}
	r := checkRealDirs(t, disk)
	served := r.Highwater.logs()
	if !r.has("two/cut-0", "broken-link", Error) || !r.has("two/backups", "unknown-dir", Warning) || served["two/cut-0"] != nil || served["two/tiered-0"] == nil {
		t.Error(textOf(r, Note))
	}
}

// ownedByOthers denies writes to some names, even if the test runs as root.
type ownedByOthers struct {
	vfs.FS
	names []string
}

func (o ownedByOthers) CheckWritable(name string) error {
	if slices.Contains(o.names, name) {
		return fs.ErrPermission
	}
	return nil
}

func TestUnwritable(t *testing.T) {
	disk := osfs.New(realDirs(t))
	f := func(want bool, names ...string) {
		t.Helper()
		if r := checkRealDirs(t, ownedByOthers{disk, names}); r.has(names[0], "unwritable", Error) != want {
			t.Errorf("%s:\n%s", names, textOf(r, Warning))
		}
	}
	f(true, "one/txn-0/00000000000000000000.timeindex")
	f(true, "one/"+kafka.ClusterMetadataTopic+"-0")
	f(false, "one/txn-0/partition.metadata") // it is only read
	f(false, "one/txn-0", "one")             // somebody who may only read runs the check
}

// realRepairs are the repairs that need links or modes, as shell commands.
var realRepairs = []struct{ damage, advice, repair string }{
	{"mkdir large && ln -s ../large two/backups", "move the link elsewhere", "mv two/backups ."},
	{"mv two/cut-0 unmounted && ln -s ../large two/cut-0", "mount its disk", "mv unmounted large"},
	{"rm -r two/cut-0 && ln -s ../large two/cut-0", "remove the link", "rm two/cut-0"},
	{"chmod a-w two/cut-0/*.index", "chmod -R u+rwX", "chmod -R u+rwX two/cut-0"},
}

// boundByModes obeys the modes of files, even if the test runs as root.
type boundByModes struct{ vfs.FS }

func (b boundByModes) CheckWritable(name string) error {
	if info, err := b.Stat(name); err == nil && info.Mode()&0o200 == 0 {
		return fs.ErrPermission
	}
	return nil
}

func TestAdviceOnRealFiles(t *testing.T) {
	for _, c := range realRepairs {
		t.Run(c.advice, func(t *testing.T) {
			root := realDirs(t)
			checkAfter := func(command string) *Report {
				sh := exec.Command("sh", "-c", command)
				sh.Dir = root
				if out, err := sh.CombinedOutput(); err != nil {
					t.Fatalf("%s: %v\n%s", command, err, out)
				}
				return checkRealDirs(t, boundByModes{osfs.New(root)})
			}
			advises := func(f *Finding) bool { return strings.Contains(f.WayOut, c.advice) }
			if r := checkAfter(c.damage); !slices.ContainsFunc(r.Findings, advises) {
				t.Fatalf("before the repair:\n%s", textOf(r, Warning))
			}
			if r := checkAfter(c.repair); slices.ContainsFunc(r.Findings, advises) || r.Highwater.logs()["two/cut-0"] == nil {
				t.Errorf("after the repair:\n%s", textOf(r, Warning))
			}
		})
	}
}
