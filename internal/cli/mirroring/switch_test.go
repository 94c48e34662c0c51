package mirroring

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit/must"
)

const (
	forth = "switch --from A --to B --group g --yes --timeout 0s"
	back  = "switch --from B --to A --group g --yes --timeout 0s"
)

func TestSwitch(t *testing.T) {
	b := newBed(t)
	b.b.Create("A.t")
	b.b.produce("A.t", 3, 1) // the offsets of the copy differ
	b.a.Create("t")
	b.a.produce("t", 10, 1)
	stop := b.start()
	b.awaitEnd("A.t", 13)
	stop()
	b.a.commit("t", 7)
	b.expect("switch --from A --to B --all-groups", "g t-0 7 A.t-0 10 0", "use --yes. exit 1")
	b.expect(forth, "g will read 0 records twice", "Moved g to B", "exit 0")
	if got := b.b.committed("A.t"); got != 10 {
		t.Fatal(got)
	}
	b.b.commit("A.t", 12)
	b.expect(forth+" --dry-run", "g will read 2 records twice", "the direction may be wrong")
	b.expect(back, "g A.t-0 12 t-0 9 0", "exit 0")

	b.a.produce("t", 4, 1)
	b.expect("status", "A->B 1 4 ", "no process runs this flow. exit 1")
	b.expect(forth, "A->B has not yet copied 4 of the records of t-0", "Refused", "exit 1")
	b.b.deleteBefore("A.t", 13)
	b.expect(forth+" --force", "g has not read 1 of the records of t-0 that B doesn't have", "Moved g to B")
	b.expect("switch --from A --to B --group other", "the group other has no offsets on A", "exit 2")
	b.expect("switch --from A --to C --group g", "two different aliases of A, B exit 2")
}

func TestSwitchToRebuiltSource(t *testing.T) {
	b := newBed(t)
	b.copied()()
	b.a.deleteTopic("t")
	b.a.Create("t")
	b.b.commit("A.t", 4)
	b.expect(back, "no note of 6 of the records of A.t-0", "exit 1")
	b.b.commit("A.t", 10)
	b.expect(back, "g A.t-0 10 t-0 0 0", "exit 0")
}

func TestSwitchFindsWritesToTheCopy(t *testing.T) {
	b := newBed(t, "replication.policy.class=IdentityReplicationPolicy")
	b.a.Create("t")
	b.a.produce("t", 10, 1)
	stop := b.start()
	b.awaitEnd("t", 10)
	b.b.produce("t", 5, 1)
	b.a.produce("t", 1, 1)
	b.awaitEnd("t", 16)
	stop()
	b.b.commit("t", 10)
	b.expect(back, "5 of the unread records of t-0 are not on A", "exit 1")
	b.a.commit("t", 11)
	b.expect(forth, "g t-0 11 t-0 10 1", "g goes no further than offset 10 of t-0 on B", "exit 0")
	b.b.commit("t", 15)
	b.expect(forth, "g t-0 11 t-0 16 0", "exit 0")
}

func TestSwitchWithoutSource(t *testing.T) {
	b := newBed(t)
	b.a.Create("first")
	b.a.commit("first", 0) // the mirror lists the groups when it starts
	stop := b.copied()
	b.a.commit("t", 7)
	b.await(b.metrics, `mirrorcheckpointconnector_checkpoint_latency_ms{source="A",target="B",group="g",topic="A.t",partition="0"}`)
	stop()
	b.await(b.command(forth+" --source-lost --dry-run"), "A answers")
	b.a.Stop()
	b.b.commit("A.t", 9) // from before a reset on A
	b.expect(forth+" --source-lost", "g t-0 7 A.t-0 7 3", "may be missing on B", " t-0 9 ", "exit 0")
	if got := b.b.committed("A.t"); got != 7 {
		t.Error(got)
	}
}

func TestSwitchWithoutCommit(t *testing.T) {
	b := newBed(t)
	b.copied()()
	b.a.commit("t", 10)
	b.a.Create("u")
	b.b.Create("A.u")
	b.b.commit("A.u", 5)
	_, err := b.a.admin.CreatePartitions(t.Context(), 1, "t")
	must.Succeed(t, err)
	b.a.Settle()
	b.expect(forth, "g has no offset in u-0 on A, but keeps offset 5 of A.u-0 on B", "exit 0")
	b.a.client.PurgeTopicsFromClient("t")
	for _, key := range "abcdefgh" {
		b.a.put("t", string(key), "v")
	}
	b.expect(forth, "has not yet created the copy of t-1", "exit 1")
}
