package fsck

import (
	"bytes"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/journal"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

const (
	adviceArchive = "3.9.2-single"
	adviceDir     = "1/data"
	adviceSecond  = "1/more"
)

// patient is a stopped node that a test damages and repairs.
type patient struct {
	t    *testing.T
	fs   *memfs.FS
	dirs []string // log.dirs
	id   kafka.BrokerID
}

func (p *patient) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *patient) put(name, data string) { putFile(p.t, p.fs, name, []byte(data)) }

func (p *patient) remove(names ...string) {
	for _, name := range names {
		p.must(p.fs.RemoveAll(name))
	}
}

func (p *patient) edit(name string, change func(b []byte) []byte) {
	putFile(p.t, p.fs, name, change(slices.Clone(getFile(p.t, p.fs, name))))
}

func (p *patient) replace(name, pattern, with string) {
	p.edit(name, func(b []byte) []byte { return regexp.MustCompile(pattern).ReplaceAll(b, []byte(with)) })
}

// restore copies a file or a directory from the backup to a name.
func (p *patient) restore(from, to string) {
	for name, data := range fixture.Archive(p.t, adviceArchive) {
		if rest, ok := strings.CutPrefix(name, from); ok && (rest == "" || rest[0] == '/') {
			putFile(p.t, p.fs, to+rest, data)
		}
	}
}

// addDir adds a log directory. Its meta.properties is that of the first one, with these changes.
func (p *patient) addDir(changes ...string) {
	p.dirs = append(p.dirs, adviceSecond)
	p.restore(adviceDir+"/"+logfile.MetaFile, adviceSecond+"/"+logfile.MetaFile)
	for _, c := range changes {
		key, _, _ := strings.Cut(c, "=")
		p.replace(adviceSecond+"/"+logfile.MetaFile, key+"=.*", c)
	}
}

// dropLine removes a partition's line from a checkpoint, and corrects the count.
func (p *patient) dropLine(name, prefix string) {
	p.edit(name, func(b []byte) []byte {
		lines := slices.DeleteFunc(strings.Split(strings.TrimSpace(string(b)), "\n")[2:], func(l string) bool { return strings.HasPrefix(l, prefix) })
		return fmt.Appendf(nil, "0\n%d\n%s", len(lines), strings.Join(append(lines, ""), "\n"))
	})
}

func (p *patient) check() *Report {
	r, err := (&Check{FS: p.fs, Paths: p.dirs, Workers: 1, NodeID: p.id, Complete: true, MetadataDir: adviceDir}).Run()
	p.must(err)
	return r
}

// restart opens and closes all logs, as a node does.
func (p *patient) restart() {
	for _, dir := range p.dirs {
		d, err := storage.OpenDir(dir, storage.Options{FS: p.fs, Files: storage.NewFiles(p.fs, 100), ProducerExpiration: storage.Never})
		p.must(err)
		all, err := d.Partitions()
		p.must(err)
		p.must(d.Begin())
		for _, x := range all {
			_, _, err := d.Open(x, storage.DefaultConfig(), testNow(p.t))
			p.must(err)
		}
		d.Loaded()
		p.must(d.Close(1))
	}
}

// repair is a fault, a part of the advice about it, and what following that advice means.
type repair struct {
	advice         string
	damage, follow func(p *patient)
}

func repairs() []repair {
	const (
		txn      = adviceDir + "/txn-0"
		segment  = txn + "/00000000000000000005"
		meta     = adviceDir + "/" + logfile.MetaFile
		quorum   = adviceDir + "/" + metadataDir
		clean    = adviceDir + "/" + logfile.CleanShutdownFile
		points   = adviceDir + "/" + logfile.RecoveryPointsFile
		starts   = adviceDir + "/" + logfile.StartOffsetsFile
		marks    = adviceDir + "/" + logfile.HighWatermarksFile
		secondID = "directory.id=AQIDBAUGBwgJCgsMDQ4PEA"
	)
	type step = func(p *patient)
	remove := func(names ...string) step { return func(p *patient) { p.remove(names...) } }
	put := func(name, data string) step { return func(p *patient) { p.put(name, data) } }
	restore := func(name string) step { return func(p *patient) { p.remove(name); p.restore(name, name) } }
	cut := func(name string, n int) step {
		return func(p *patient) { p.edit(name, func(b []byte) []byte { return b[:len(b)-n] }) }
	}
	addDir := func(changes ...string) step { return func(p *patient) { p.addDir(changes...) } }
	dropDir := func(p *patient) { p.dirs = p.dirs[:1] }
	copyOf := func(name string) step {
		return func(p *patient) { p.addDir(secondID); p.restore(name, adviceSecond+"/"+path.Base(name)) }
	}
	noSnapshots := func(p *patient) {
		entries, err := p.fs.List(quorum)
		p.must(err)
		for _, e := range entries {
			if strings.HasSuffix(e.Name(), ".checkpoint") {
				p.remove(quorum + "/" + e.Name())
			}
		}
	}
	noIndex := remove(segment + ".index")
	return []repair{
		{"first save the records that have lost their marker", func(p *patient) { p.dropBatch(segment, 17) }, noIndex},
		{"remove the segment's ", remove(segment + ".timeindex"), noIndex},
		{"remove the segment's ", put(segment+".index", "\x7f\x01\x01\x01\x7f\x01\x01\x01"), noIndex},
		{"The next start rebuilds both", put(segment+".timeindex", ""), noIndex},
		{"recovers the segment and its transaction index", remove(segment + ".txnindex"), noIndex},
		{"recovers the segment and its transaction index", cut(segment+".txnindex", logfile.AbortedEntrySize), noIndex},
		{"recovers the segment and its transaction index", func(p *patient) { p.edit(segment+".txnindex", func(b []byte) []byte { b[17]++; return b }) }, noIndex},
		{"restores the state from the log", func(p *patient) {
			entries, err := p.fs.List(txn)
			p.must(err)
			for _, e := range entries {
				if strings.HasSuffix(e.Name(), logfile.SnapshotSuffix) {
					p.remove(txn + "/" + e.Name())
				}
			}
		}, remove(clean)},
		{"look for these records", func(p *patient) { p.must(p.fs.FlipBit(segment+".log", 70*8)) }, restore(segment + ".log")},
		{"Then the next start recovers the log", func(p *patient) {
			p.edit(segment+".log", func(b []byte) []byte { return append(b, b[:30]...) })
		}, remove(clean)},
		{"while the broker is stopped, restore the file", cut(segment+".log", 7), restore(segment + ".log")},
		{"while the broker is stopped, restore the file", cut(segment+".log", 7), func(p *patient) { p.remove(clean); p.dropLine(points, "txn 0 ") }},
		{"restore the missing segment while", put(txn+"/00000000000000000090.log", ""), restore(txn)},
		{"or remove the line", put(starts, "0\n1\ntxn 0 999\n"), func(p *patient) { p.dropLine(starts, "txn 0 ") }},
		{"remove the file while the broker is stopped.", put(points, "x"), remove(points)},
		{"remove the file while the broker is stopped.", put(marks, "x"), remove(marks)},
		{"delete the records that return", put(starts, "x"), remove(starts)},
		{"remove this file and the clean-shutdown mark", put(txn+"/"+logfile.EpochsFile, "0\n1\nx y\n"), remove(txn+"/"+logfile.EpochsFile, clean)},
		{"write a new file with two lines", put(txn+"/"+logfile.PartitionMetadataFile, "x"), func(p *patient) {
			id, err := logfile.DecodePartitionMetadata(fixture.Archive(p.t, adviceArchive)[txn+"/"+logfile.PartitionMetadataFile])
			p.must(err)
			p.put(txn+"/"+logfile.PartitionMetadataFile, "version: 0\ntopic_id: "+id.String()+"\n")
		}},
		{"Correct log.dirs or node.id", func(p *patient) { p.id = 2 }, func(p *patient) { p.id = 1 }},
		{"one of them is a copy", addDir(), dropDir},
		{"belong to different clusters", addDir(secondID, "cluster.id=AQIDBAUGBwgJCgsMDQ4PEA"), dropDir},
		{"belong to different nodes", addDir(secondID, "node.id=2"), dropDir},
		{"or set metadata.log.dir", copyOf(quorum), remove(adviceSecond + "/" + metadataDir)},
		{"move one of the two elsewhere", copyOf(txn), remove(adviceSecond + "/txn-0")},
		{"move the damaged copy", func(p *patient) { copyOf(txn)(p); p.must(p.fs.FlipBit(segment+".log", 70*8)) }, remove(txn)},
		{"restore the directory before the next start", remove(quorum), restore(quorum)},
		{"remove it if nobody needs", func(p *patient) { p.restore(txn, txn+"."+strings.Repeat("0", 32)+"-stray") }, remove(txn + "." + strings.Repeat("0", 32) + "-stray")},
		{"Give it its old name again", func(p *patient) { p.must(p.fs.Rename(txn, adviceDir+"/x-0")) }, func(p *patient) { p.must(p.fs.Rename(adviceDir+"/x-0", txn)) }},
		{"If it has records of", func(p *patient) {
			p.restore(adviceDir+"/__consumer_offsets-0/partition.metadata", txn+"/partition.metadata")
		}, restore(txn + "/partition.metadata")},
		{"restore directory.id=", func(p *patient) { p.replace(meta, "directory.id=.*", secondID) }, restore(meta)},
		{"if the partition had records", remove(txn), restore(txn)},
		{"Otherwise restore the file with its old", remove(meta), restore(meta)},
		{"write a new one with version=1", put(meta, "version=9"), func(p *patient) { p.restore(meta, meta); p.replace(meta, "#.*\n", "") }},
		{"not its root", put(adviceDir+"/lost+found/x", ""), remove(adviceDir + "/lost+found")},
		{"move the directory elsewhere", put(adviceDir+"/backup/x", ""), remove(adviceDir + "/backup")},
		{"The metadata log has all of its records", put(adviceDir+"/bootstrap.checkpoint", "x"), remove(adviceDir + "/bootstrap.checkpoint")},
		{"The log has all of its records", func(p *patient) {
			noSnapshots(p)
			p.put(quorum+"/00000000000000000000-0000000000.checkpoint", "x")
		}, remove(quorum + "/00000000000000000000-0000000000.checkpoint")},
		{"Otherwise this node might vote twice", put(quorum+"/quorum-state", "{}"), remove(quorum + "/quorum-state")},
		{"after the last }", func(p *patient) { p.replace(quorum+"/quorum-state", `\}$`, "}\xff") }, func(p *patient) {
			p.edit(quorum+"/quorum-state", func(b []byte) []byte { return b[:bytes.LastIndexByte(b, '}')+1] })
		}},
		{"The next start writes it again", put(quorum+"/partition.metadata", "version: 0\ntopic_id: JEXY6aqzQY-32P5TStzaFg"), remove(quorum + "/partition.metadata")},
		// The backup stands in for the other controllers in the next two.
		{"this one can fetch the metadata from there", put(quorum+"/00000000000000000999-0000000001.checkpoint", "x"), restore(quorum)},
		{"or restore a backup", func(p *patient) {
			noSnapshots(p)
			p.must(p.fs.Rename(quorum+"/00000000000000000000.log", quorum+"/00000000000000000001.log"))
		}, restore(quorum)},
		{"delete it when you no longer need it", put(segment+".to-9.epoch-0.diverged", ""), remove(segment + ".to-9.epoch-0.diverged")},
		{"check the file's owner and mode", func(p *patient) {
			p.fs.SetFault(func(op memfs.Op) error {
				if op.Kind == memfs.OpList && op.Name == txn {
					return os.ErrPermission
				}
				return nil
			})
		}, func(p *patient) { p.fs.SetFault(nil) }},
		{"stop it cleanly before Kafka", func(p *patient) { p.crashWithJournal() }, func(*patient) {}},
		{"start Highwater, and check the disk", func(p *patient) {
			p.crashWithJournal()
			p.must(p.fs.FlipBit(adviceDir+"/"+journal.FilePrefix+"0", 8*(5*4096+100)))
		}, func(*patient) {}},
	}
}

// TestAdvice follows each piece of advice. After the next start and stop, the advice must be gone,
// there must be no error, and every partition must be online.
func TestAdvice(t *testing.T) {
	t.Parallel()
	for _, r := range repairs() {
		t.Run(r.advice, func(t *testing.T) {
			p := &patient{t: t, fs: unpack(t, adviceArchive, adviceDir), dirs: []string{adviceDir}, id: kafka.NoBroker}
			advised := func(f *Finding) bool { return strings.Contains(f.WayOut, r.advice) }
			r.damage(p)
			if before := p.check(); !slices.ContainsFunc(before.Findings, advised) {
				t.Fatalf("no such advice:\n%s", textOf(before, Note))
			}
			r.follow(p)
			p.restart()
			after := p.check()
			failed := after.Highwater.Refused != "" || slices.ContainsFunc(after.Highwater.Partitions, func(l *StartedLog) bool { return l.Offline != "" })
			if failed || slices.ContainsFunc(after.Findings, func(f *Finding) bool { return advised(f) || f.Severity == Error }) {
				t.Errorf("after the repair:\n%s", textOf(after, Warning))
			}
		})
	}
}

// Each piece of advice in the source must be among the repairs. Those of tiered storage need a
// store, so the tool's test has them.
func TestAllAdviceIsFollowed(t *testing.T) {
	names, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	tiered, err := os.ReadFile("../../cli/inspect/fsck_remote_test.go")
	if err != nil {
		t.Fatal(err)
	}
	followed := repairs()
	for _, m := range regexp.MustCompile(`advice\("(.*?)"`).FindAllSubmatch(tiered, -1) {
		followed = append(followed, repair{advice: string(m[1])})
	}
	for _, r := range realRepairs {
		followed = append(followed, repair{advice: r.advice})
	}
	gives := regexp.MustCompile(`WayOut = .*"`)
	for _, name := range names {
		source, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range gives.FindAll(source, -1) {
			if !strings.HasSuffix(name, "_test.go") && !slices.ContainsFunc(followed, func(r repair) bool { return bytes.Contains(line, []byte(r.advice)) }) {
				t.Errorf("%s: no test follows %s", name, line)
			}
		}
	}
}
