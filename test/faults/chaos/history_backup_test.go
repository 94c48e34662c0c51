//go:build system

package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/history"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var backedUp = flag.Bool("backup", false, "a backup runs during TestHistory, and some of its points are restored afterwards")

// restoredPoints is how many points from the time of the faults are restored, besides the last.
const restoredPoints = 3

// backupRun is a backup of a scene's cluster.
type backupRun struct {
	s     *scene
	store string
	log   string
	cmd   *exec.Cmd
}

func (s *scene) startBackup() *backupRun {
	b := &backupRun{s: s, store: "--store=file://" + s.t.TempDir(), log: filepath.Join(s.t.TempDir(), "log")}
	out, err := os.Create(b.log)
	s.must(err)
	defer out.Close()
	b.cmd = peer.Tool(peer.Highwater, "backup", "run", b.store, "--interval=5s", "--bootstrap-server", s.Servers())
	b.cmd.Stdout, b.cmd.Stderr = out, out
	s.must(b.cmd.Start())
	s.t.Cleanup(func() {
		_ = b.cmd.Process.Kill() // it has usually ended
		text, _ := os.ReadFile(b.log)
		if s.t.Failed() {
			s.t.Logf("the backup printed:\n%s", last(string(text), 6000))
		}
	})
	return b
}

// finish stops the backup, completes a last point, and returns the ids of all, the oldest first.
func (b *backupRun) finish() (ids []string) {
	s := b.s
	s.must(b.cmd.Process.Signal(syscall.SIGTERM))
	s.must(b.cmd.Wait())
	s.expectTool("backup run --once "+b.store, 0)
	out, err := peer.Tool(peer.Highwater, "backup", "list", "--all", "--json", b.store).Output()
	s.must(err)
	var list struct{ Points []struct{ ID string } }
	s.must(json.Unmarshal(out, &list))
	for _, p := range list.Points {
		ids = append(ids, p.ID)
	}
	s.t.Logf("the backup has completed %d points", len(ids))
	if len(ids) <= restoredPoints {
		s.t.Fatal("the backup has made too little progress")
	}
	return ids
}

// check restores some points, and compares them with the source.
func (b *backupRun) check() {
	s, points := b.s, b.finish()
	source := s.committedRecords(s.topics)
	for i := range restoredPoints + 1 {
		point := points[(len(points)-1)*(i+1)/(restoredPoints+1)]
		target := b.restore(point)
		lacking, err := compareRestored(source, target.committedRecords(s.topics))
		if isLast := i == restoredPoints; err != nil || (isLast && lacking > 0) {
			s.t.Errorf("point %s lacks %d records: %v", point, lacking, err)
		}
		s.t.Logf("point %s has all but the last %d committed records", point, lacking)
		target.Stop()
	}
}

// compareRestored returns the number of records that a point lacks. It must have each transaction
// whole or not at all, and every other record up to its last one.
func compareRestored(source, restored map[history.Partition][]*kgo.Record) (lacking int, _ error) {
	type txn struct { // each has an epoch of its own
		producer int64
		epoch    int16
	}
	has := map[txn]bool{}
	for p, all := range source {
		rest := restored[p]
		for _, r := range all {
			found := len(rest) > 0 && sameRecord(r, rest[0])
			if found {
				rest = rest[1:]
			} else {
				lacking++
			}
			if !r.Attrs.IsTransactional() {
				if !found && len(rest) > 0 {
					return lacking, fmt.Errorf("%v lacks offset %d, but has later ones", p, r.Offset)
				}
				continue
			}
			id := txn{r.ProducerID, r.ProducerEpoch}
			if before, seen := has[id]; seen && before != found {
				return lacking, fmt.Errorf("the transaction %+v with offset %d of %v is torn", id, r.Offset, p)
			}
			has[id] = found
		}
		if len(rest) > 0 {
			return lacking, fmt.Errorf("offset %d of %v is not committed in the source", rest[0].Offset, p)
		}
	}
	return lacking, nil
}

func sameRecord(a, b *kgo.Record) bool {
	return a.Offset == b.Offset && slices.Equal(a.Key, b.Key) && slices.Equal(a.Value, b.Value)
}

// restore returns a new node that has a point.
func (b *backupRun) restore(point string) *region {
	t := b.s.t
	o := peer.Options{Software: peer.Highwater, ClusterID: "restoredAAAAAAAAAAAAAA", Properties: shortGroups}
	c := &cluster{Cluster: peer.NewCluster(t, 1, o), t: t}
	c.Start()
	c.expectTool("backup restore --yes --point "+point+" "+b.store, 0, "The restore is done")
	return newRegion(c)
}

// committedRecords returns what a read_committed consumer gets. No transaction may be open.
func (r *region) committedRecords(topics []string) map[history.Partition][]*kgo.Record {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), wait.Patience)
	defer cancel()
	ends := map[history.Partition]int64{}
	wait.For(r.t, "the end offsets", func() error {
		listed, err := r.admin.ListEndOffsets(ctx, topics...)
		listed.Each(func(o kadm.ListedOffset) { ends[history.Partition{Topic: o.Topic, Partition: o.Partition}] = o.Offset })
		return errors.Join(err, listed.Error())
	})
	maps.DeleteFunc(ends, func(_ history.Partition, end int64) bool { return end == 0 })
	cl := r.Client(kgo.ConsumeTopics(topics...), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	defer cl.Close()
	records := map[history.Partition][]*kgo.Record{}
	for len(ends) > 0 {
		fs := cl.PollFetches(ctx)
		if err := fs.Err(); err != nil {
			r.t.Fatalf("read up to %v: %v", ends, err)
		}
		fs.EachRecord(func(rec *kgo.Record) {
			p := history.Partition{Topic: rec.Topic, Partition: rec.Partition}
			if !rec.Attrs.IsControl() {
				records[p] = append(records[p], rec)
			}
			if rec.Offset+1 >= ends[p] {
				delete(ends, p)
			}
		})
	}
	return records
}
