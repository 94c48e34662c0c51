package strimzipod

import (
	cryptorand "crypto/rand"
	"errors"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/maintenance/metalog"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

const (
	logName   = "/__cluster_metadata-0"
	bootstrap = logName + "/00000000000000000000-0000000000.checkpoint"
	segment   = logName + "/00000000000000000000.log"
	points    = "/" + logfile.RecoveryPointsFile
)

func put(disk vfs.FS, name, text string) error {
	dir := path.Dir(name)
	return errors.Join(disk.MkdirAll(dir), vfs.WriteFileAtomic(disk, dir, path.Base(name), []byte(text)), disk.SyncDir(path.Dir(dir)), disk.SyncDir("."))
}

// usedDisk has a node with its metadata log in a, and a partition in each of a and b.
func usedDisk(t *testing.T) *memfs.FS {
	disk := memfs.New()
	for _, f := range [][2]string{
		{"a/meta.properties", "a"}, {"a" + segment, "records"}, {"a" + logName + "/quorum-state", "vote"}, {"a" + points, "0\n2\n__cluster_metadata 0 7\nt 0 5\n"},
		{"b/meta.properties", "b"}, {"b/bootstrap.checkpoint", "an older Kafka writes it everywhere"}, {"b" + points, "0\n1\nt 1 6\n"},
	} {
		must.Succeed(t, put(disk, f[0], f[1]))
	}
	return disk
}

func volumes(disk vfs.FS, dirs, metadata string) Volumes {
	return Volumes{FS: disk, Dirs: strings.Fields(dirs), MetadataDir: metadata, Controller: true, Warn: func(string) {},
		Unique: func() (b [16]byte) { cryptorand.Read(b[:]); return b }}
}

// prepare formats with the same steps as kafka-storage.
func prepare(v Volumes) error {
	return v.Prepare(func() (err error) {
		for _, dir := range v.Dirs {
			if _, missing := v.FS.Stat(dir + "/meta.properties"); missing == nil {
				continue
			}
			if dir == v.MetadataDir {
				err = errors.Join(err, put(v.FS, dir+bootstrap, "features"))
			}
			err = errors.Join(err, put(v.FS, dir+"/meta.properties", dir))
		}
		return err
	})
}

func synced(t *testing.T, v Volumes) kafka.Offset {
	point, err := v.recoveryPoint(v.MetadataDir, func(old kafka.Offset) kafka.Offset { return old })
	must.Succeed(t, err)
	return point
}

// afterEachCrash cuts the power at each step, and checks the next start with each choice of volume.
func afterEachCrash(t *testing.T, fresh func(*testing.T) *memfs.FS, dirs, metadata string, check func(Volumes)) {
	for steps, done := 0, false; !done && !t.Failed(); steps++ {
		disk := fresh(t)
		disk.FailPowerAfter(steps)
		err := prepare(volumes(disk, dirs, metadata))
		done = !errors.Is(err, memfs.ErrPowerFailure)
		if done {
			must.Succeed(t, err)
		}
		for seed := range uint64(4) {
			for next := range strings.FieldsSeq(dirs) {
				v := volumes(disk.Crash(rand.New(rand.NewPCG(seed, 0))), dirs, next)
				must.Succeed(t, prepare(v))
				check(v)
				if t.Failed() {
					t.Fatalf("after %d steps towards %s, seed %d, and a start with %s", steps, metadata, seed, next)
				}
			}
		}
	}
}

func TestMovedLogKeepsItsRecordsAndVote(t *testing.T) {
	want, err := digests(usedDisk(t), "a"+logName)
	must.Succeed(t, err)
	for _, to := range []string{"a", "b", "new"} {
		afterEachCrash(t, usedDisk, "a b new", to, func(v Volumes) {
			for _, dir := range v.Dirs {
				got, err := digests(v.FS, dir+logName)
				if (dir == v.MetadataDir && !maps.Equal(got, want)) || (dir != v.MetadataDir && err == nil) {
					t.Errorf("the log in %s has %v", dir, slices.Sorted(maps.Keys(got)))
				}
			}
			kept := false
			entries, _ := v.FS.List("a")
			for _, e := range entries {
				got, _ := digests(v.FS, "a/"+e.Name())
				kept = kept || maps.Equal(got, want)
			}
			a, _ := v.FS.ReadFile("a"+points, 100)
			b, _ := v.FS.ReadFile("b"+points, 100)
			if !kept || synced(t, v) != 7 || !strings.Contains(string(a), "t 0 5\n") || !strings.Contains(string(b), "t 1 6\n") {
				t.Errorf("the old log is kept: %t; recovery points %d, %q and %q", kept, synced(t, v), a, b)
			}
		})
	}
}

func TestControllerKnowsOfItsLoss(t *testing.T) {
	for _, to := range []string{"b", "new"} {
		afterEachCrash(t, usedDisk, "b new", to, func(v Volumes) {
			start := metalog.Start{Controller: true, Voters: []kafka.BrokerID{0, 1, 2}, Files: v.logIn(v.MetadataDir), Warn: func(string, ...any) {}}
			if lost, err := start.Lost(synced(t, v), nil); !lost || err != nil {
				t.Errorf("without the volume of its log, the controller would vote at once: %v", err)
			}
		})
	}
	afterEachCrash(t, func(*testing.T) *memfs.FS { return memfs.New() }, "a b", "b", func(v Volumes) {
		if _, err := v.FS.Stat("b" + bootstrap); synced(t, v) != 0 || (v.MetadataDir == "b" && err != nil) {
			t.Errorf("a new controller doesn't look new: %v", err)
		}
	})
}

func TestLogStaysAfterARefusal(t *testing.T) {
	f := func(want string, try func(*memfs.FS, Volumes) error) {
		t.Helper()
		disk := usedDisk(t)
		err := try(disk, volumes(disk, "a b", "b"))
		if _, gone := disk.Stat("a" + segment); err == nil || !strings.Contains(err.Error(), want) || gone != nil {
			t.Errorf("got %v, want %s; the log: %v", err, want, gone)
		}
	}
	f("they differ", func(disk *memfs.FS, v Volumes) error {
		must.Succeed(t, put(disk, "b"+segment, "others"))
		return prepare(v)
	})
	f("space", func(disk *memfs.FS, v Volumes) error { disk.SetCapacity(1); return prepare(v) })
	f("locked", func(disk *memfs.FS, v Volumes) error { disk.Lock("a/.lock"); return prepare(v) })
	f("foreign", func(_ *memfs.FS, v Volumes) error { return v.Prepare(func() error { return errors.New("foreign") }) })
}
