package mirror

import (
	"slices"
	"strings"
	"testing"
)

const identity = "replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy"

func TestCopies(t *testing.T) {
	all := strings.Fields("t u C.t B.t A.t C.B.t B. heartbeats C.heartbeats B.heartbeats x.internal x.replica __x .x mm2-offsets.C.internal C.checkpoints.internal")
	f := func(want string, lines ...string) {
		t.Helper()
		flow := flowOf(t, lines...)
		var copies []string
		for _, name := range all {
			if flow.Copies(name) {
				copies = append(copies, flow.Remote(name))
			}
		}
		equal(t, strings.Join(copies, " "), want)
	}
	f("A.t A.u A.C.t A.B. A.heartbeats A.C.heartbeats A.x.internal")
	f("A.t A.heartbeats A.C.heartbeats", "topics=t")
	f("A.t A.u", "topics=t, u,", "heartbeats.replication.enabled=false")
	f("", "topics=", "heartbeats.replication.enabled=false")
	f("A.u", "topics=(?!t).", "heartbeats.replication.enabled=false")
	f("A.C.t A.B. A.heartbeats A.C.heartbeats A.x.internal A.x.replica", "topics.exclude=.")
	f("t u C.t B.t A.t C.B.t B. A.heartbeats A.C.heartbeats x.internal", identity)
	f("u A.heartbeats A.C.heartbeats", identity, "topics=t,u", "B->A.enabled=true", "B->A.topics=t")
	f("t u A.heartbeats A.C.heartbeats", "A->B."+identity, "topics=t,u", "B->A.enabled=true") // they come back as B.t and B.u
}

func TestFollows(t *testing.T) {
	f := flowOf(t)
	equal(t, slices.DeleteFunc([]string{"g", "console-consumer-1", "connect-x", "__x", "my-connect-x"}, f.Follows), []string{"console-consumer-1", "connect-x", "__x"})
}
