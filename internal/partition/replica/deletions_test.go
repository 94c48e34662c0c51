package replica

// This test has one entry for each row about partition directories in
// docs/contributors/internals/deletions.md. It simulates a power failure after every disk call of
// the action, followed by a restart. Afterwards, only records that the row allows to be deleted may
// be missing.

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/testkit/effort"
	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// deletion tests one row.
type deletion struct {
	// prepare leaves a stopped broker. Everything on its disk is synced.
	prepare func(m *mover)
	// act starts the broker and performs the action.
	act func(m *mover) error
	// check verifies the broker after another start. done is set if the power failed after the
	// action.
	check func(m *mover, done bool)
	// without verifies that the action isn't performed without the evidence.
	without func(t *testing.T)
}

func (d deletion) run(t *testing.T) {
	outcomes := uint64(6)
	if !effort.Full() {
		outcomes = 2
	}
	for cut := 0; ; cut++ {
		run := newMover(t)
		d.prepare(run)
		run.sync()
		run.fsys.FailPowerAfter(cut)
		err := d.act(run)
		_, gone := run.fsys.Stat("/a")
		if done := gone == nil; done && err != nil {
			t.Fatalf("cut after %d calls: %v", cut, err)
		}
		for outcome := range outcomes {
			m := *run
			m.notes = nil
			m.fsys = run.fsys.Crash(rand.New(rand.NewPCG(outcome, uint64(cut))))
			if err := m.open(); err != nil {
				t.Fatalf("cut after %d calls, outcome %d: %v", cut, outcome, err)
			}
			d.check(&m, gone == nil)
			if t.Failed() {
				t.Fatalf("cut after %d calls, outcome %d: directories %q, notes %q", cut, outcome, m.names(), m.notes)
			}
		}
		if gone == nil {
			if cut == 0 {
				t.Error("the action changes nothing on the disk")
			}
			break
		}
	}
	if d.without != nil {
		d.without(t)
	}
}

func (m *mover) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatalf("%v; notes %q, directories %q", err, m.notes, m.names())
	}
}

func (m *mover) sync() {
	m.t.Helper()
	s, err := m.fsys.OpenSyncer("/")
	m.must(err)
	m.must(errors.Join(s.SyncAll(), s.Close()))
}

// segments returns the content of all segments in directories with this prefix and suffix.
func (m *mover) segments(prefix, suffix string) string {
	m.t.Helper()
	path, partition, _ := strings.Cut(prefix[1:], "/")
	dirs, err := m.fsys.List("/" + path)
	m.must(err)
	var out strings.Builder
	for _, dir := range dirs {
		if !strings.HasPrefix(dir.Name(), partition) || !strings.HasSuffix(dir.Name(), suffix) {
			continue
		}
		files, err := m.fsys.List("/" + path + "/" + dir.Name())
		m.must(err)
		for _, f := range files {
			if strings.HasSuffix(f.Name(), ".log") {
				b, err := m.fsys.ReadFile("/"+path+"/"+dir.Name()+"/"+f.Name(), 1<<20)
				m.must(err)
				out.Write(b)
			}
		}
	}
	return out.String()
}

// copyLog copies the directory of t-0, as an operator might do manually.
func (m *mover) copyLog(from, to string) {
	m.t.Helper()
	m.must(m.fsys.Mkdir(to))
	files, err := m.fsys.List(from)
	m.must(err)
	for _, f := range files {
		b, err := m.fsys.ReadFile(from+"/"+f.Name(), 1<<20)
		m.must(err)
		w, err := m.fsys.Create(to + "/" + f.Name())
		m.must(err)
		_, err = w.WriteAt(b, 0)
		m.must(errors.Join(err, w.Close()))
	}
}

// current returns the directories containing t-0 under its own name.
func (m *mover) current() (out []string) {
	for _, n := range m.names() {
		if strings.HasSuffix(n, "/t-0") {
			out = append(out, n)
		}
	}
	return out
}

func TestDeletions(t *testing.T) {
	first := kafka.TopicPartition{Topic: "t"}
	written := func(m *mover) { // t-0 in /a with 20 records
		m.must(errors.Join(m.open(), m.writes(20)))
		m.closeAll()
	}
	// half stops a move from /a to /b halfway through, and copied stops one that has copied
	// everything.
	half := func(m *mover) {
		m.must(errors.Join(m.open(), m.writes(20), m.set.AlterDir(t0, first, "/b")))
		m.step()
		m.step()
		m.closeAll()
	}
	copied := func(m *mover) {
		m.must(errors.Join(m.open(), m.writes(20), m.set.AlterDir(t0, first, "/b")))
		for len(m.asked) == 0 && m.step() {
		}
		m.closeAll()
	}
	placed := func(id kafka.UUID) schema.Record {
		return change(1, 0, func(c *schema.PartitionChangeRecord) { c.Directories = []kafka.UUID{id} })
	}
	elsewhere := change(1, 0, func(c *schema.PartitionChangeRecord) {
		c.Replicas, c.ISR, c.Leader, c.Directories = []int32{9}, []int32{9}, 9, []kafka.UUID{dirID("/z")}
	})
	start := func(m *mover) error { return m.open() }
	// whole verifies that t-0 is served from path with all records and exists nowhere else under
	// its own name.
	whole := func(path string) func(m *mover, done bool) {
		return func(m *mover, _ bool) {
			m.t.Helper()
			m.must(m.check(true))
			if got := m.current(); !slices.Equal(got, []string{path + "/t-0"}) {
				m.t.Errorf("t-0 lies in %q, want %s", got, path)
			}
		}
	}
	unchanged := func(t *testing.T, what string, prepare func(m *mover)) {
		t.Helper()
		m := newMover(t)
		prepare(m)
		before := m.names()
		m.must(m.open())
		if got := m.names(); !slices.Equal(got, before) {
			t.Errorf("%s: directories %q, before %q", what, got, before)
		}
	}
	// different creates logs of t-0 in /a and /b, neither of which contains all records of the
	// other.
	different := func(m *mover) {
		written(m)
		m.unlisted = []string{"/a"}
		m.replay(placed(dirID("/b")))
		m.must(m.open())
		for _, value := range []string{"x", "y", "z"} {
			b, err := build(m.t, value)
			m.must(errors.Join(err, appendTo(m.t, m.replica(0), 1, b).err))
		}
		m.closeAll()
		m.unlisted = nil
	}
	rows := map[string]deletion{
		"An empty log is created.": {
			prepare: func(m *mover) { written(m); m.replay(m.partition(1, "/b")) },
			act:     start,
			check: func(m *mover, _ bool) {
				whole("/a")(m, true)
				if l := m.replica(1).Log(); l.EndOffset() != 0 || l.Path() != "/b/t-1" {
					m.t.Errorf("%s ends at %d", l.Path(), l.EndOffset())
				}
			},
			without: func(t *testing.T) {
				unchanged(t, "its directory is offline", func(m *mover) { written(m); m.replay(m.partition(1, "/b")); m.lost = []string{"/b"} })
				unchanged(t, "log.dirs lacks its directory", func(m *mover) { written(m); m.unlisted = []string{"/a"} })
			},
		},
		"A log is renamed to `-delete`.": {
			prepare: written,
			act: func(m *mover) error {
				if err := m.open(); err != nil {
					return err
				}
				m.commit(elsewhere)
				return nil
			},
			check: func(m *mover, done bool) {
				if p, _ := m.set.Image().Topic("t").Partition(0); p.HasReplica(self) {
					whole("/a")(m, done)
				} else if got := m.current(); len(got) > 0 || (done && !slices.Equal(m.names(), []string{"/a/t-0-delete"})) {
					m.t.Errorf("the replica was removed, and t-0 lies in %q", got)
				}
			},
			without: func(t *testing.T) {
				m := newMover(t)
				written(m)
				m.replay(elsewhere) // while the broker is down
				m.must(m.open())
				if !slices.Equal(m.names(), []string{"/a/t-0-stray"}) {
					t.Errorf("directories %q", m.names())
				}
			},
		},
		"A log is renamed to `-stray`.": {
			prepare: func(m *mover) { written(m); m.replay(elsewhere) },
			act:     start,
			check: func(m *mover, _ bool) {
				original := newMover(m.t)
				written(original)
				if !slices.Equal(m.names(), []string{"/a/t-0-stray"}) || m.segments("/a/t-0.", "-stray") != original.segments("/a/t-0", "t-0") {
					m.t.Error("the log is not whole in one stray directory")
				}
			},
			without: func(t *testing.T) {
				unchanged(t, "the metadata has the replica", written)
				// The topic of a damaged log was recreated while the broker was down.
				deletion{
					prepare: func(m *mover) {
						written(m)
						remove, create := recreation()
						m.replay(remove)
						m.replay(create...)
					},
					act: func(m *mover) error {
						m.damaged = "/a"
						defer func() { m.damaged = "" }()
						return m.open()
					},
					check: func(m *mover, _ bool) {
						original := newMover(m.t)
						written(original)
						if m.segments("/a/t-0.", "-stray") != original.segments("/a/t-0", "t-0") {
							m.t.Error("the damaged log is not whole in one stray directory")
						}
					},
				}.run(t)
				// A topic is deleted while its partition is offline.
				gone := schema.NewRemoveTopicRecord()
				gone.TopicID = topicID(1)
				deletion{
					prepare: different,
					act: func(m *mover) error {
						if err := m.open(); err != nil {
							return err
						}
						m.commit(gone)
						return nil
					},
					check: func(m *mover, done bool) {
						original := newMover(m.t)
						different(original)
						for _, path := range []string{"/a", "/b"} {
							if m.segments(path+"/t-0", "") != original.segments(path+"/t-0", "") {
								m.t.Errorf("the log in %s is not whole", path)
							}
						}
						if done && !slices.Equal(m.names(), []string{"/a/t-0-stray", "/b/t-0-stray"}) {
							m.t.Error("not set aside")
						}
					},
				}.run(t)
			},
		},
		"After a move to another log directory, the old log is renamed to `-delete`.": {
			prepare: written,
			act: func(m *mover) error {
				if err := errors.Join(m.open(), m.set.AlterDir(t0, first, "/b")); err != nil {
					return err
				}
				m.finish()
				return nil
			},
			check: func(m *mover, done bool) {
				m.must(m.check(true))
				if got := m.current(); len(got) != 1 || (done && !slices.Equal(m.names(), []string{"/a/t-0-delete", "/b/t-0"})) {
					m.t.Errorf("t-0 lies in %q", got)
				}
			},
			without: func(t *testing.T) { unchanged(t, "the new log is shorter", half) },
		},
		"The unfinished copy of a move is renamed to `-delete`.": {
			prepare: half,
			act: func(m *mover) error {
				if err := errors.Join(m.open(), m.set.AlterDir(t0, first, "/a")); err != nil {
					return err
				}
				m.finish()
				return nil
			},
			check: func(m *mover, done bool) {
				whole("/a")(m, done)
				if done && !slices.Equal(m.names(), []string{"/a/t-0", "/b/t-0-delete"}) {
					m.t.Error("the copy is still there")
				}
			},
			without: func(t *testing.T) { unchanged(t, "the move was not cancelled", half) },
		},
		"The unfinished copy of a move is renamed to `-stray`.": {
			prepare: func(m *mover) { half(m); m.must(m.fsys.RemoveAll("/a/t-0")) },
			act:     start,
			check: func(m *mover, _ bool) {
				original := newMover(m.t)
				half(original)
				if got := m.segments("/b/t-0.", "-stray"); got == "" || got != original.segments("/b/t-0.", "-future") {
					m.t.Errorf("the copy is not whole: %d bytes", len(got))
				}
			},
			without: func(t *testing.T) {
				unchanged(t, "log.dirs lacks the original's directory", func(m *mover) { half(m); m.unlisted = []string{"/a"} })
				unchanged(t, "the original's directory is offline", func(m *mover) { half(m); m.lost = []string{"/a"} })
			},
		},
		"The copy of a move becomes the partition's log at the start.": {
			prepare: func(m *mover) { copied(m); m.replay(placed(dirID("/b"))); m.must(m.fsys.RemoveAll("/a/t-0")) },
			act:     start,
			check:   whole("/b"),
			without: func(t *testing.T) {
				unchanged(t, "the original is there", func(m *mover) { copied(m); m.replay(placed(dirID("/b"))) })
			},
		},
		"Two log directories have a log of one partition, and one is renamed to `-delete`.": {
			prepare: func(m *mover) { written(m); m.copyLog("/a/t-0", "/b/t-0") },
			act:     start,
			check: func(m *mover, done bool) {
				whole("/a")(m, done)
				if !slices.Equal(m.names(), []string{"/a/t-0", "/b/t-0-delete"}) {
					m.t.Error("the copy has another name")
				}
			},
		},
		"The same, but it is renamed to `-stray`.": {
			prepare: func(m *mover) {
				written(m)
				m.copyLog("/a/t-0", "/b/t-0")
				m.replay(placed(kafka.DirUnassigned))
			},
			act: start,
			check: func(m *mover, done bool) {
				whole("/a")(m, done)
				if m.segments("/b/t-0", "-stray") != m.segments("/a/t-0", "t-0") {
					m.t.Error("the copy is not whole")
				}
			},
		},
		"The same, but both stay, and the partition is offline.": {
			prepare: different,
			act:     start,
			check: func(m *mover, _ bool) {
				original := newMover(m.t)
				different(original)
				if _, err := m.set.Lookup("t", 0); !errors.Is(err, kerr.KafkaStorageError) {
					m.t.Errorf("t-0: %v", err)
				}
				for _, path := range []string{"/a", "/b"} {
					if m.segments(path+"/t-0", "t-0") != original.segments(path+"/t-0", "t-0") {
						m.t.Errorf("the log in %s has changed", path)
					}
				}
			},
		},
		"A `-delete` directory is removed.": {
			prepare: func(m *mover) {
				m.replay(m.partition(1, "/a"))
				m.must(errors.Join(m.open(), m.writes(20), m.set.AlterDir(t0, first, "/b")))
				m.finish()
				m.closeAll()
			},
			act: func(m *mover) error {
				if err := m.open(); err != nil {
					return err
				}
				return m.dirs[0].RemovePartition(strings.TrimPrefix(m.removed[0], "/a/"))
			},
			check: func(m *mover, done bool) {
				whole("/b")(m, done)
				// The removal isn't synced. The next start removes what is left.
				want := []string{"/a/t-0-delete", "/a/t-1", "/b/t-0"}
				if got := m.names(); !slices.Equal(got, want[1:]) && !slices.Equal(got, want) {
					m.t.Error("other directories")
				}
			},
			without: func(t *testing.T) {
				m := newMover(t)
				half(m)
				m.must(m.open())
				for _, d := range m.dirs {
					entries, err := d.Partitions()
					m.must(err)
					for _, p := range entries {
						if err := d.RemovePartition(p.Name); err == nil {
							t.Errorf("%s was removed", p.Name)
						}
					}
				}
			},
		},
	}
	maps.Copy(rows, keptDeletions())
	fixture.CompareRows(t, "contributors/internals/deletions.md", rows, "Directories of partitions")
	headings := []string{"A log directory that returns", "A restore from a backup", "A standby", "Backups of the metadata", "Damaged metadata at the start", "Directories of partitions", "Files of a partition", "Full disks", "Log directories", "Repairs", "The metadata log, `__cluster_metadata-0`"}
	if got := slices.Sorted(maps.Keys(fixture.DocRows(t, "contributors/internals/deletions.md"))); !slices.Equal(got, headings) {
		t.Errorf("deletions.md has the tables %q. The tests here and in storage, storageloop, scrub, raftloop, salvage, sim and node know %q", got, headings)
	}
	for name, row := range rows {
		t.Run(strings.TrimSuffix(name, "."), func(t *testing.T) {
			t.Parallel()
			row.run(t)
		})
	}
}

// Records that were saved before a truncation may be nowhere else.
func TestMovesKeepSavedTails(t *testing.T) {
	f := func(act func(*mover), want ...string) {
		t.Helper()
		m := newMover(t)
		m.must(errors.Join(m.open(), m.writes(20)))
		_, err := m.replica(0).Log().SaveTail(10)
		m.must(err)
		act(m)
		if !slices.Equal(slices.Sorted(slices.Values(m.names())), want) {
			t.Errorf("directories %q, want %q", m.names(), want)
		}
	}
	f(func(m *mover) { m.set.removeReplica(m.replica(0)) }, "/a/t-0-delete", "/a/t-0-stray")
	f(func(m *mover) { m.must(m.set.AlterDir(t0, m.replica(0).partition, "/b")); m.finish() }, "/a/t-0-delete", "/a/t-0-stray", "/b/t-0")
	f(func(m *mover) { m.commit(&schema.RemoveTopicRecord{TopicID: m.replica(0).topicID}) }, "/a/t-0-delete")
}

// So may the records that a recovery or a repair has set aside.
func TestMovesKeepAsideFiles(t *testing.T) {
	f := func(act func(*mover), want ...string) {
		t.Helper()
		for _, suffix := range []string{".aside", ".aside.2", ".aside.at-0.0badf00d", ".aside.before-copy-1"} {
			m := newMover(t)
			m.must(errors.Join(m.open(), m.writes(20)))
			w, err := m.fsys.Create("/a/t-0/" + logfile.SegmentName(99, logfile.LogSuffix) + suffix)
			m.must(err)
			m.must(w.Close())
			act(m)
			if !slices.Equal(slices.Sorted(slices.Values(m.names())), want) {
				t.Errorf("%s: directories %q, want %q", suffix, m.names(), want)
			}
		}
	}
	f(func(m *mover) { m.set.removeReplica(m.replica(0)) }, "/a/t-0-delete", "/a/t-0-stray")
	f(func(m *mover) { m.must(m.set.AlterDir(t0, m.replica(0).partition, "/b")); m.finish() }, "/a/t-0-delete", "/a/t-0-stray", "/b/t-0")
	f(func(m *mover) { m.commit(&schema.RemoveTopicRecord{TopicID: m.replica(0).topicID}) }, "/a/t-0-delete")
}

// One failover with acks=1 leaves such a file. A later move must still free the log's space.
func TestMovesKeepOnlySavedRecords(t *testing.T) {
	f := func(otherDisk bool, act func(*mover)) {
		t.Helper()
		m := newMover(t)
		m.must(errors.Join(m.open(), m.writes(20)))
		name, err := m.replica(0).Log().SaveUncommitted(10, storage.EarlyAcksInfix)
		m.must(err)
		want, err := m.fsys.ReadFile(name, 1<<20)
		m.must(err)
		m.fsys.SetFault(func(op memfs.Op) error {
			if otherDisk && op.Kind == memfs.OpRename && strings.Contains(op.Name, storage.DivergedSuffix) {
				return syscall.EXDEV
			}
			return nil
		})
		act(m)
		if got := m.segments("/a/t-0.", "-stray"); (got != "") != otherDisk {
			t.Errorf("the stray directory has %d bytes in segments", len(got))
		}
		afterCrash := m.fsys.Crash(rand.New(rand.NewPCG(1, 0)))
		dirs, err := afterCrash.List("/a")
		m.must(err)
		strays := slices.DeleteFunc(dirs, func(e fs.DirEntry) bool { return !strings.HasSuffix(e.Name(), "-stray") })
		if len(strays) != 1 {
			t.Fatalf("directories %q", m.names())
		}
		if got, err := afterCrash.ReadFile("/a/"+strays[0].Name()+"/"+path.Base(name), 1<<20); !bytes.Equal(got, want) {
			t.Errorf("%d of %d bytes are saved: %v", len(got), len(want), err)
		}
	}
	reassign := func(m *mover) { m.set.removeReplica(m.replica(0)) }
	f(false, reassign)
	f(false, func(m *mover) { m.must(m.set.AlterDir(t0, m.replica(0).partition, "/b")); m.finish() })
	f(true, reassign)
}

// A log that has failed can't be closed cleanly. It must give up its name all the same, or the
// replica would get the closed log when it returns.
func TestFailedLogWithSavedTailMovesAway(t *testing.T) {
	m := newMover(t)
	m.must(errors.Join(m.open(), m.writes(20)))
	r := m.replica(0)
	_, err := r.Log().SaveTail(10)
	m.must(err)
	r.Fail(r.Log().FailCopy(logfile.CorruptAt(r.Log().Path(), -1, "damaged")))
	m.set.removeReplica(r)
	if want := []string{"/a/t-0-delete", "/a/t-0-stray"}; !slices.Equal(slices.Sorted(slices.Values(m.names())), want) || m.set.dirs.Log(r.partition) != nil {
		t.Errorf("directories %q, want %q and no open log", m.names(), want)
	}
}
