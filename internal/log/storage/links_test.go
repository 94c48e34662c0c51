package storage

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// linkedLog is a log with one record that an operator has moved out of its log directory.
type linkedLog struct {
	*testing.T
	root, link, target string
	dir                *Dir
}

func newLinkedLog(t *testing.T) *linkedLog {
	root := t.TempDir()
	k := &linkedLog{T: t, root: root, link: root + "/d/" + faultPartition.String(), target: root + "/large", dir: newDir(t, osfs.New(root))}
	t.Cleanup(func() { k.must(k.dir.Abandon()) })
	l, err := k.dir.Create(faultPartition, kafka.TopicID{1}, DefaultConfig(), time.UnixMilli(0))
	k.must(err)
	_, err = plain(l, 10)
	k.must(err, k.dir.Close(1), os.Rename(k.link, k.target), os.Symlink("../large", k.link))
	return k
}

func (k *linkedLog) must(errs ...error) {
	k.Helper()
	if err := errors.Join(errs...); err != nil {
		k.Fatal(err)
	}
}

func (k *linkedLog) restart() []logfile.PartitionDir {
	k.must(k.dir.Close(1))
	k.dir = newDir(k, osfs.New(k.root))
	found, err := k.dir.Partitions()
	k.must(err)
	return found
}

func (k *linkedLog) open() (*Log, error) {
	k.Helper()
	found := k.restart()
	if len(found) == 0 {
		k.Fatal("the partition is not listed")
	}
	l, _, err := k.dir.Open(found[0], DefaultConfig(), time.UnixMilli(0))
	return l, err
}

func (k *linkedLog) openWhole() *Log {
	k.Helper()
	l, err := k.open()
	k.must(err)
	if l.EndOffset() != 1 {
		k.Fatalf("the log ends at %d", l.EndOffset())
	}
	return l
}

func TestLinkedLogIsServed(t *testing.T) {
	k := newLinkedLog(t)
	k.must(os.Symlink(t.TempDir(), k.root+"/d/backups")) // no partition, and no reason to refuse
	k.openWhole()
	if k.dir.syncer.usable() {
		t.Error("a sync of the log directory's disk would count for the other disk")
	}
}

func TestLinkedLogWithoutItsDisk(t *testing.T) {
	k := newLinkedLog(t)
	k.must(os.Rename(k.target, k.target+".unmounted"))
	if _, err := k.open(); err == nil || !strings.Contains(err.Error(), "symbolic link to ../large") {
		t.Errorf("got %v", err)
	}
	k.must(k.dir.Err(), os.Rename(k.target+".unmounted", k.target))
	k.openWhole()

	k.must(k.dir.Close(1), os.RemoveAll(k.target), os.Remove(k.link))
	k.restart()
	_, err := k.dir.Create(faultPartition, kafka.TopicID{1}, DefaultConfig(), time.UnixMilli(0))
	k.must(err)
}

func TestLinkedLogIsDeleted(t *testing.T) {
	k := newLinkedLog(t)
	name, err := k.dir.Delete(k.openWhole(), [16]byte{1})
	k.must(err, os.WriteFile(k.target+"/2026.txt", nil, 0o644))
	k.restart()
	k.must(k.dir.RemovePartition(name))
	left, err := os.ReadDir(k.target)
	if err != nil || len(left) != 1 || left[0].Name() != "2026.txt" {
		t.Errorf("the target has %v, %v", left, err)
	}
	if found := k.restart(); len(found) > 0 {
		t.Errorf("the log directory has %v", found)
	}
}

func TestLinkedLogIsUsedAgainBeforeItsRemoval(t *testing.T) {
	k := newLinkedLog(t)
	name, err := k.dir.Delete(k.openWhole(), [16]byte{1})
	k.must(err, os.Symlink(k.target, k.link))
	k.openWhole()
	k.must(k.dir.RemovePartition(name))
	if notes := k.dir.TakeNotes(); !slices.ContainsFunc(notes, func(n Note) bool { return strings.Contains(n.Text, "symbolic link") }) {
		t.Errorf("the notes are %v", notes)
	}
	k.openWhole()
}

func TestLinkedLogIsKept(t *testing.T) {
	k := newLinkedLog(t)
	l := k.openWhole()
	k.must(k.dir.Kept().Keep(l, logfile.Kept{Intact: true}, [16]byte{1}))
	k.restart()
	kept := k.dir.Kept()
	k.must(kept.Restore(kept.Of(kafka.TopicID{1}), faultPartition.Topic, DefaultConfig(), time.UnixMilli(0))[faultPartition.Partition])
	k.openWhole()
}

func TestAliasFreesItsName(t *testing.T) {
	k := newLinkedLog(t)
	moved := k.root + "/e/" + faultPartition.String()
	k.must(os.Mkdir(k.root+"/e", 0o755), os.Rename(k.target, moved), os.Remove(k.link), os.Symlink(moved, k.link))
	k.restart()
	aliases, err := k.dir.IgnoreAliases([]string{"d", "e"})
	if err != nil || len(aliases) != 1 || !k.dir.RemoveAlias(aliases[0]) {
		t.Fatalf("got %v, %v", aliases, err)
	}
	_, err = k.dir.Create(faultPartition, kafka.TopicID{2}, DefaultConfig(), time.UnixMilli(0))
	k.must(err)
	if info, err := os.Stat(moved + "/" + logfile.SegmentName(0, logfile.LogSuffix)); err != nil || info.Size() == 0 {
		t.Errorf("the other log: %v, %v", info, err)
	}
}

func TestShortenedLogIsNotKeptAsIntact(t *testing.T) {
	k := newLinkedLog(t)
	l := k.openWhole()
	k.must(os.Truncate(k.target+"/"+logfile.SegmentName(0, logfile.LogSuffix), 0))
	k.must(k.dir.Kept().Keep(l, logfile.Kept{Intact: true}, [16]byte{1}))
	if k.dir.Kept().Of(kafka.TopicID{1})[0].Intact {
		t.Error("the log counts as intact")
	}
}
