package fsck

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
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
