//go:build integration

package unfriendly

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// backup is a running "highwater backup run". Each start uses the release of the operator's tools.
type backup struct {
	w       *world
	store   string // the options that name it
	process peer.Node
}

// startBackup uses an encrypted store, because only such a store has the users.
func (w *world) startBackup() *backup {
	home, err := os.MkdirTemp(w.t.ArtifactDir(), "backup")
	must.Succeed(w.t, err)
	b := &backup{w: w, store: " --store file://" + home + "/store --encryption-key-file " + w.file(strings.Repeat("a1", 32))}
	login := w.file(append(w.trustStore(), "security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-256", scramModule+" username=backup password="+password+";")...)
	run := w.tool("backup run --interval 10s --bootstrap-server " + strings.Join(w.seeds, ",") + " --command-config " + login + b.store)
	b.process = peer.Open(w.t, peer.Existing{Software: peer.Highwater, Home: home, Command: run.Args})
	peer.Adopt(w.t, b.process).Start()
	return b
}

func (b *backup) restart() {
	must.Succeed(b.w.t, b.process.Stop())
	b.startAgain("restarted backup")
}

func (b *backup) crash() {
	must.Succeed(b.w.t, b.process.Kill())
	b.startAgain("killed backup")
}

// startAgain waits for a point, because a backup ends if it can't reach the cluster at its start.
func (b *backup) startAgain(event string) {
	b.w.saveOutput(b.process)
	_, err := b.process.Start()
	must.Succeed(b.w.t, err)
	b.awaitPoint()
	b.w.note(event)
}

// awaitPoint returns the id of a point that has everything up to now.
func (b *backup) awaitPoint() (id string) {
	t, now := b.w.t, time.Now()
	wait.For(t, "a point of the backup", func() error {
		if err := b.w.checkHealth(); err != nil {
			return wait.Final(err)
		}
		out, err := b.w.tool("backup list --json" + b.store).Output()
		if err != nil {
			return err
		}
		var list struct {
			Points []struct {
				ID   string
				Time time.Time
			}
		}
		must.Succeed(t, json.Unmarshal(out, &list))
		for _, p := range list.Points {
			if p.Time.After(now) {
				id = p.ID
				return nil
			}
		}
		return fmt.Errorf("the backup has only these points: %s", out)
	})
	return id
}

// restore returns a new node that has everything up to now.
func (b *backup) restore() *site {
	id := b.awaitPoint()
	_, err := peer.Check(b.w.tool("backup verify --point "+id+b.store), 0)
	must.Succeed(b.w.t, err)
	s := b.w.startSite("copy", 21, 1)
	s.run("backup restore --yes --point "+id+b.store, "The restore is done")
	return s
}
